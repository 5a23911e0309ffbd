package config

import "time"

// Limits are a node's defences against its clients.
type Limits struct {
	// Concurrent calls per connection.
	MaxConcurrentStreams int `hcl:"max_concurrent_streams,optional"`
	// How long a client may take to present its certificate.
	HandshakeTimeout time.Duration `hcl:"handshake_timeout,optional"`
	// How long a connection lives, ± 10 %. 0: for ever.
	ConnectionAge time.Duration `hcl:"connection_age,optional"`
	// How long a consumer may take to read the next 16 KiB, or a larger record.
	SendTimeout time.Duration `hcl:"send_timeout,optional"`

	// Bytes per second that a principal may produce here. 0: no limit.
	ProduceRate Size `hcl:"produce_rate,optional" reload:"yes"`
	// Bytes per second that a principal may read here. 0: no limit.
	ConsumeRate Size `hcl:"consume_rate,optional" reload:"yes"`
	// Calls, new streams and messages per second that a principal may send here. 0: no limit.
	RequestRate int `hcl:"request_rate,optional" reload:"yes"`
}

// ProxyLimits are a proxy's defences against its clients.
type ProxyLimits struct {
	// Open client connections, at most half of the file descriptors. 0: that many.
	MaxConnections int `hcl:"max_connections,optional"`
	// Concurrent calls per connection.
	MaxConcurrentStreams int `hcl:"max_concurrent_streams,optional"`
	// Concurrent calls on all connections. The same number again may wait for records with wait_ms.
	MaxCalls int `hcl:"max_calls,optional"`
	// How many streams may go unread by their clients. Beyond it, the oldest get OVERLOADED, or OUTCOME_UNKNOWN if they
	// write.
	MaxUnread int `hcl:"max_unread,optional"`
	// How long a client may take to present its certificate or, in plaintext, to send its first bytes. An
	// HTTP request gets this long for its headers, and three times as long including its body.
	HandshakeTimeout time.Duration `hcl:"handshake_timeout,optional"`
	// The size of the heap above which new calls get OVERLOADED. 0: no limit. Set GOMEMLIMIT too
	// where the system has a limit.
	Memory Size `hcl:"memory,optional"`

	// Bytes per second that a principal may produce here. 0: no limit.
	ProduceRate Size `hcl:"produce_rate,optional" reload:"yes"`
	// Bytes per second that a principal may read here. 0: no limit.
	ConsumeRate Size `hcl:"consume_rate,optional" reload:"yes"`
	// Calls, new streams and messages per second that a principal may send here. 0: no limit.
	RequestRate int `hcl:"request_rate,optional" reload:"yes"`
}
