package consume

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// GetManyKeys is not served yet.
func (*Service) GetManyKeys(context.Context, *logv1.GetManyKeysRequest, *string) (*logv1.GetManyKeysResponse, error) {
	return nil, status.Error(codes.Unimplemented, "GetManyKeys")
}

// ReadKeyRange is not served yet.
func (*Service) ReadKeyRange(context.Context, *logv1.ReadKeyRangeRequest, *string) (*logv1.ReadKeyResponse, error) {
	return nil, status.Error(codes.Unimplemented, "ReadKeyRange")
}
