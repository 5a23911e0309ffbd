package kafka

// NamedConn is a connection from Config.Handshake that chooses the host which its client is told, because the client
// will compare that host with a certificate.
type NamedConn interface {
	BrokerHost() string
}

// brokerHost returns the host at which the client finds this broker again.
func (c *conn) brokerHost() string {
	if named, ok := c.secure.(NamedConn); ok {
		return named.BrokerHost()
	}
	return c.host
}
