package produce

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/server/internal/call"
)

// AddJobs is not served yet.
func (*Service) AddJobs(context.Context, *call.Frame) (*call.Frame, error) {
	return nil, status.Error(codes.Unimplemented, "AddJobs")
}
