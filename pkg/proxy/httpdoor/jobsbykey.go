package httpdoor

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// move is not served yet.
func (jobHandler) move(context.Context, *exchange) error {
	return status.Error(codes.Unimplemented, "move")
}
