package consumers

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// FindJobs is not served yet.
func (*Service) FindJobs(context.Context, *call.Frame) (*call.Frame, error) {
	return nil, status.Error(codes.Unimplemented, "FindJobs")
}

// MoveJobs is not served yet.
func (*Service) MoveJobs(context.Context, *logv1.MoveJobsRequest) (*logv1.ChangeJobsResponse, error) {
	return nil, status.Error(codes.Unimplemented, "MoveJobs")
}
