package upstream

import (
	"context"
	"net"

	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/base/net/bulktls"
)

// bulkCreds are credentials whose connections send and receive a large batch with few system calls.
type bulkCreds struct {
	credentials.TransportCredentials
}

func (c bulkCreds) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	below, above := bulktls.Layers(bulktls.ReadAhead(raw))
	secure, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, below)
	if err != nil {
		return nil, nil, err
	}
	return above(secure), info, nil
}

func (c bulkCreds) Clone() credentials.TransportCredentials {
	return bulkCreds{c.TransportCredentials.Clone()}
}
