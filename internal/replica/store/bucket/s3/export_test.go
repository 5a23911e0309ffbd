package s3

import (
	"context"
	"net"
	"time"
)

const MaxAttempts = maxAttempts

// Hurry shortens the pauses between attempts.
func (s *Store) Hurry() { s.pause = time.Microsecond }

// DialOnly sends all requests to one address, without resolving their host.
func (s *Store) DialOnly(address string) {
	s.transport.Proxy = nil
	s.transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
}
