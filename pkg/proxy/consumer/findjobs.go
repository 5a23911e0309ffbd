package consumer

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// FindJobs is not served yet.
func (*Service) FindJobs(context.Context, *logv1.FindJobsRequest, *string) (*logv1.FindJobsResponse, error) {
	return nil, status.Error(codes.Unimplemented, "FindJobs")
}

// MoveJobs is not served yet.
func (*Service) MoveJobs(context.Context, *logv1.MoveJobsRequest, *string) (*logv1.ChangeJobsResponse, error) {
	return nil, status.Error(codes.Unimplemented, "MoveJobs")
}
