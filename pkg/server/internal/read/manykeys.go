package read

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// GetManyKeys is not served yet.
func (*Service) GetManyKeys(context.Context, *call.Frame) (*call.Frame, error) {
	return nil, status.Error(codes.Unimplemented, "GetManyKeys")
}

// ReadKeyRange is not served yet.
func (*Service) ReadKeyRange(context.Context, *call.Frame) (*call.Frame, error) {
	return nil, status.Error(codes.Unimplemented, "ReadKeyRange")
}

// FetchKeys is not served yet.
func (*Service) FetchKeys(context.Context, *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	return nil, status.Error(codes.Unimplemented, "FetchKeys")
}

// FetchKeyRange is not served yet.
func (*Service) FetchKeyRange(context.Context, *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	return nil, status.Error(codes.Unimplemented, "FetchKeyRange")
}
