package produce

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// AddJobs is not served yet.
func (*Service) AddJobs(context.Context, *logv1.AddJobsRequest, *string) (*logv1.AddJobsResponse, error) {
	return nil, status.Error(codes.Unimplemented, "AddJobs")
}
