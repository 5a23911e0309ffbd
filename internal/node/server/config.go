package server

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/cluster"
	"github.com/logd-io/logd/internal/node/server/commits"
	"github.com/logd-io/logd/internal/node/server/consumers"
	"github.com/logd-io/logd/internal/node/server/groups"
	"github.com/logd-io/logd/internal/node/server/kafkaread"
	"github.com/logd-io/logd/internal/node/server/mirror"
	"github.com/logd-io/logd/internal/node/server/produce"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/node/server/read"
	"github.com/logd-io/logd/internal/node/server/topics"
	"github.com/logd-io/logd/internal/node/server/transactions"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Defaults and limits.
const (
	// MaxRecordBytes is the largest record, key and headers included.
	MaxRecordBytes = record.MaxBytes

	defaultOffsetsInterval = 250 * time.Millisecond

	// ageGrace is how long calls on a connection past its age may still run.
	ageGrace = time.Minute
	// maxHeaderBytes bounds the header list of a request.
	maxHeaderBytes = 16 << 10
	// maxCopyBytes lets a mirror's request have a large record besides its ordinary batches.
	maxCopyBytes = produce.MaxMessage + record.MaxLargePart
	// The windows are fixed, since measuring the bandwidth would cost a ping for each lone call.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 4 << 20
	// streamWorkers goroutines take one call after another, so their stacks need not grow each time.
	streamWorkers = 128

	pingTime        = 20 * time.Second // a peer that is silent for this long gets a ping
	pingTimeout     = 10 * time.Second
	minPingInterval = 5 * time.Second // peers that ping more often are disconnected
)

// Replica is what the services together need of a replica.Replica.
type Replica interface {
	cluster.Raft
	cluster.State
	cluster.Store
	consumers.Replica
	topics.KafkaReplica
	groups.Replica
	commits.Replica
	kafkaread.Replica
	mirror.Replica
	produce.Replica
	progress.Replica
	read.Replica
	topics.Replica
	transactions.Replica
}

// The types of the services that a Config refers to.
type (
	PendingBatch = produce.PendingBatch
	Log          = progress.Log
	ReadPoint    = progress.ReadPoint
	Promises     = cluster.Promises
	Keyring      = cluster.Keyring
)

// ErrDiskLow is the result of Config.Probe for a node that responds, but is below its reserve of disk space.
var ErrDiskLow = cluster.ErrDiskLow

// Config holds the dependencies and limits of a Server. Zero limits mean the defaults.
type Config struct {
	NodeID  string
	Version string
	Zone    string // the availability zone that views report; empty: none
	Process string // random; differs at each start of the node
	// Hold returns this process's claim to NodeID, which decides which of two processes with the same id keeps
	// running. Nil: Stats omits it.
	Hold func() *nodev1.Hold
	// Retention returns the node's settings that delete records. Nil: Stats omits them.
	Retention func() *nodev1.Retention

	Replica  Replica
	Log      Log
	Promises Promises
	Keyring  Keyring // nil: there is no gossip
	TLS      *tlsconf.Source
	Authz    *authz.Authorizer // nil: roles alone decide
	Revoked  *revoked.File     // closes the connections of revoked certificates; may be nil
	// DeclaredTopic returns the properties that this node's configuration sets for a topic. ok is false if the
	// configuration has no block for that topic. Nil: there are no topic blocks.
	DeclaredTopic func(topic string) (c record.TopicConfig, ok bool)
	// DeclaredZeros returns the properties that a topic's block sets to their zero values. The block leaves the other zeros of
	// DeclaredTopic alone. Nil: there are none.
	DeclaredZeros func(topic string) record.TopicFields
	// ProtectedTopics returns the patterns of the topics that no call may empty. Nil: there are none.
	ProtectedTopics func() entry.Patterns

	// Addresses returns the host:port of a node's RPC listener, or "" if it is unknown.
	Addresses func(id string) string
	// ReadIndex asks the node with that id for its ReadIndex. Nil: followers
	// refuse linearizable reads.
	ReadIndex func(ctx context.Context, leader string) (ReadPoint, error)
	// Autopilot returns this node's assessment of the servers while it leads, and nil otherwise.
	// Nil: Stats omits it.
	Autopilot func() *nodev1.Autopilot
	// DiskFree returns the free bytes of the node's disk, without blocking. If it is nil, proxies do not learn them.
	DiskFree func() uint64
	// Probe probes another node. It returns nil if the node responds, ErrDiskLow if it responds but is low on disk
	// space, and another error otherwise. Nil: no node is probed before a removal.
	Probe func(ctx context.Context, id string) error
	// DialTunnel returns a connection without TLS to address, if the node with that id listens there. Nil: tunnels are
	// refused.
	DialTunnel func(ctx context.Context, id, address string) (net.Conn, error)
	// Readers counts the calls that read. Nil: they are not counted.
	Readers *Readers
	// RaftConn takes over an authenticated logd-raft/1 connection from the
	// holder of a storage certificate with that name. It must not block.
	RaftConn func(conn net.Conn, name string)

	MaxRecordBytes       int
	MemoryBytes          int            // the budget for the calls of clients and proxies; 0: no limit
	MaxConcurrentStreams uint32         // per connection
	HandshakeTimeout     time.Duration  // TLS and HTTP/2 preface, each
	ConnectionAge        time.Duration  // ± 10 % jitter
	SendTimeout          time.Duration  // how long one message or burst may wait for its receiver
	Rates                throttle.Rates // limits for each principal; nodes and admins have none
	OffsetsInterval      time.Duration  // between views on WatchCluster when only offsets move
	// Connections limits the connections of clients and of proxies. Each of the two roles gets half of Budget.Kept.
	// Zero: derived from the process's limit on file descriptors.
	Connections netlimit.Budget

	// Clock is the node's wall clock, which Stats reports. It may jump. Nil: the system's.
	Clock func() time.Time
	// Guarded stamps records and schedules jobs, and lags are measured against it. Nil: Clock is believed.
	Guarded clock.Source

	// Tracing traces calls and batches. Nil: nothing is traced.
	Tracing    *telemetry.Tracing
	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: no metrics
}

func (c *Config) setDefaults() {
	c.MaxRecordBytes = cmp.Or(c.MaxRecordBytes, MaxRecordBytes)
	c.MaxConcurrentStreams = cmp.Or(c.MaxConcurrentStreams, defaults.MaxConcurrentStreams)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, defaults.HandshakeTimeout)
	c.ConnectionAge = cmp.Or(c.ConnectionAge, defaults.ConnectionAge)
	c.SendTimeout = cmp.Or(c.SendTimeout, defaults.SendTimeout)
	c.OffsetsInterval = cmp.Or(c.OffsetsInterval, defaultOffsetsInterval)
	if c.Connections == (netlimit.Budget{}) {
		c.Connections = netlimit.ClientBudget(netlimit.FileLimit())
	}
	if c.Authz == nil {
		c.Authz = authz.ByRole()
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Guarded == nil {
		c.Guarded = clock.Unguarded(c.Clock)
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Retention == nil {
		c.Retention = func() *nodev1.Retention { return nil }
	}
	if c.Hold == nil {
		c.Hold = func() *nodev1.Hold { return nil }
	}
	if c.DeclaredTopic == nil {
		c.DeclaredTopic = func(string) (record.TopicConfig, bool) { return record.TopicConfig{}, false }
	}
	if c.ProtectedTopics == nil {
		c.ProtectedTopics = func() entry.Patterns { return nil }
	}
	if c.DeclaredZeros == nil {
		c.DeclaredZeros = func(string) record.TopicFields { return 0 }
	}
}

// address returns the RPC address of the node with that id, or "" if it is unknown.
func (c *Config) address(id string) string {
	if id == "" || c.Addresses == nil {
		return ""
	}
	return c.Addresses(id)
}
