package httpdoor

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// lookup is not served yet.
func (keyHandler) lookup(context.Context, *exchange) error {
	return status.Error(codes.Unimplemented, "lookup")
}
