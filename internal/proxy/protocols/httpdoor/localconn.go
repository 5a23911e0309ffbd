package httpdoor

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// localConn lets a gRPC client make the unary calls of a request, one at a time.
type localConn struct{ backend *backend }

func (c *localConn) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	return c.backend.call(ctx, method, req.(proto.Message), resp.(proto.Message))
}

func (*localConn) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, fmt.Errorf("%s is a stream, and this connection has only unary calls", method)
}
