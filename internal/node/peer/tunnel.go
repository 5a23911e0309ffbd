package peer

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// DialTunnel returns a TCP connection to a node's RPC port, on which nothing has been sent.
//
// It first checks the node's certificate on a separate connection. Addresses come from gossip, and a stale or false one
// would otherwise let a caller talk to any service that this node reaches.
func (c *Client) DialTunnel(ctx context.Context, id, address string) (net.Conn, error) {
	raw, err := c.cfg.Names.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	check := tls.Client(raw, c.cfg.TLS.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, identity.NameOf(id)))
	defer check.Close()
	if err := check.HandshakeContext(ctx); err != nil {
		return nil, tlsconf.Explain(err)
	}
	// Dial the IP address that was checked. A second lookup of the name could lead elsewhere.
	return c.cfg.Names.DialContext(ctx, "tcp", raw.RemoteAddr().String())
}
