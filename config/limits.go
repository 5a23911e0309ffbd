package config

import (
	"time"

	"github.com/logd-io/logd/internal/limits/cgroup"
)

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
	// The memory for the calls of clients and proxies. Beyond it, they wait or get OVERLOADED. Unset, under a
	// cgroup's memory limit: half of that. 0: no limit.
	Memory Size `hcl:"memory,optional"`

	// Bytes per second that a principal may produce here. 0: no limit.
	ProduceRate Size `hcl:"produce_rate,optional" reload:"yes"`
	// Bytes per second that a principal may read here. 0: no limit.
	ConsumeRate Size `hcl:"consume_rate,optional" reload:"yes"`
	// Calls, new streams and messages per second that a principal may send here. 0: no limit.
	RequestRate int `hcl:"request_rate,optional" reload:"yes"`
}

// ProxyLimits are a proxy's defences against its clients.
type ProxyLimits struct {
	// Open client connections, at most half of the file descriptors. 0: that many, but no more than fill half of
	// memory, at 24 KiB each.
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
	// How long a gRPC connection may be quiet before the proxy pings its client. Keep it below the idle timeout of
	// your load balancer. 0: "30s".
	PingInterval time.Duration `hcl:"ping_interval,optional"`
	// How long a client on another machine may neither read nor respond to a ping before it is cut off. Buffers
	// hide a slow reader's progress for hours, so a low value cuts off busy consumers. 0: no limit.
	StallTimeout time.Duration `hcl:"stall_timeout,optional"`
	// The memory for connections, calls, requests and responses. Beyond it, calls wait or get OVERLOADED. Unset,
	// under a cgroup's memory limit: five eighths of that. 0: no limit.
	Memory Size `hcl:"memory,optional"`

	// Bytes per second that a principal may produce here. 0: no limit.
	ProduceRate Size `hcl:"produce_rate,optional" reload:"yes"`
	// Bytes per second that a principal may read here. 0: no limit.
	ConsumeRate Size `hcl:"consume_rate,optional" reload:"yes"`
	// Calls, new streams and messages per second that a principal may send here. 0: no limit.
	RequestRate int `hcl:"request_rate,optional" reload:"yes"`
}

const (
	defaultMemory = GiB
	minMemory     = 64 * MiB
)

// MemoryBudget returns limits.memory, or what the process's cgroup allows if that is not set. The other half of a node's
// memory is for its caches, its Raft entries and garbage.
func (c *Node) MemoryBudget() Size {
	return memoryBudget(c.Limits.Memory, c.origins, Size(cgroup.MemoryLimit())/2)
}

// MemoryBudget returns limits.memory, or what the process's cgroup allows if that is not set. The rest of a proxy's memory
// is for the program, the held records of streams and garbage.
func (c *Proxy) MemoryBudget() Size {
	return memoryBudget(c.Limits.Memory, c.origins, Size(cgroup.MemoryLimit())/8*5)
}

func memoryBudget(setting Size, from origins, allowed Size) Size {
	if _, isSet := from["limits.memory"]; isSet || setting != defaultMemory || allowed == 0 {
		return setting
	}
	return allowed
}

func (v *validator) memory(size Size) {
	if size != 0 {
		checkRange(v, "limits.memory", size, minMemory, 16*1024*GiB)
	}
}
