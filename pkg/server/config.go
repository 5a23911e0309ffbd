package server

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/limits/throttle"
	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/settings/defaults"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/repair"
	"github.com/logd-io/logd/pkg/telemetry"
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
	// maxMessageBytes is more than the largest batch, so that a batch somewhat
	// over its limit gets an error that names the cause.
	maxMessageBytes = 4 << 20
	// The windows are fixed, since measuring the bandwidth would cost a ping for each lone call.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 4 << 20
	// streamWorkers goroutines take one call after another, so their stacks need not grow each time.
	streamWorkers = 128

	pingTime        = 20 * time.Second // a peer that is silent for this long gets a ping
	pingTimeout     = 10 * time.Second
	minPingInterval = 5 * time.Second // peers that ping more often are disconnected
)

// Replica is the part of the replicated log that the services use.
type Replica interface {
	// Submit queues batches in the order of the calls. It does not wait for Raft.
	Submit(b replica.Batch) (PendingBatch, error)
	// OffsetOf returns the offset of the record with a request key, if the key is known.
	OffsetOf(key [16]byte) (offset record.Offset, known bool)
	// FindDuplicates marks the parts of a group whose request key is known as duplicates. It needs the leader.
	FindDuplicates(group []record.Part) ([]machine.PartOutcome, error)
	WaitPosition(ctx context.Context, position record.Position, bound time.Duration) error
	// CompareHash returns this node's hash of the state at an entry that was announced for comparison. name is the
	// certificate name of the asking peer, and digest is that peer's hash.
	CompareHash(name string, index, digest uint64) (known bool, own uint64, err error)
	// ReadIndex returns the position that a linearizable read has to see. It needs the leader.
	ReadIndex(ctx context.Context) (record.Position, error)
	// Topics returns the catalog, which reads the log by topic and offset, even before topics are enabled.
	Topics() *catalog.Catalog
	TopicLimits() replica.TopicLimits
	// EnableTopics returns at once if topics are enabled. Otherwise it needs the leader, as the three
	// methods below do.
	EnableTopics(ctx context.Context) error
	CreateTopic(ctx context.Context, name string, c record.TopicConfig, creator uint64) error
	UpdateTopic(ctx context.Context, name string, c record.TopicConfig, fields record.TopicFields) error
	DeleteTopic(ctx context.Context, name string, id uint64) error
	// StartTopic, ChangeMirror and Copy serve a mirror. They need the leader.
	StartTopic(ctx context.Context, name string, first record.Offset) error
	ChangeMirror(ctx context.Context, c entry.MirrorChange) (machine.Verdict, error)
	Copy(ctx context.Context, source string, batches []entry.CopiedBatch) error
	// Consumers serves cursors and queues on the leader.
	Consumers() *dispatch.Dispatcher
	View() replica.View
	// Changes returns a channel that is closed at the next change of View.
	Changes() <-chan struct{}
	Stats() replica.Stats
	// Peers returns the configuration, which may be newer than the one in View.
	Peers() []replica.Peer
	AddNonvoter(ctx context.Context, id string) error
	// RemovePeerFrom removes a node for good. It returns replica.ErrPeersChanged unless the configuration equals peers.
	RemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error
	Transfer(ctx context.Context, target string) error
	// PassTransfer, called on a follower, asks the leader to transfer leadership. It returns the next leader.
	PassTransfer(ctx context.Context, target string) (leader string, err error)
	// ForceVote makes this node vote although it lacks entries that it had acknowledged. It needs no leader.
	ForceVote(ctx context.Context) (replica.ForcedVote, error)
	// Entries and NewestCheckpoint return data from this node's disk, with which a peer repairs its own.
	// They need no Raft.
	Entries(first, last uint64, maxBytes int) (repair.Extract, error)
	// NewestCheckpoint returns the newest checkpoint at or below max. Its Index is 0 if there is none.
	NewestCheckpoint(max uint64) (repair.Checkpoint, error)
}

// PendingBatch is a submitted batch. Result is valid once Done is closed.
type PendingBatch interface {
	Done() <-chan struct{}
	Result() (replica.Result, error)
}

// Log holds the records of all topics by position, in the half-open range [Lowest, Visible).
type Log interface {
	Visible() uint64
	Lowest() uint64
	// Wait blocks until the record at the given position is readable.
	Wait(ctx context.Context, off uint64) error
	// ReadInto returns complete batches, starting with the one that contains the given position. It calls the given
	// function to allocate memory for data that it reads from the disk.
	ReadInto(off uint64, maxBytes int, alloc func(n int) []byte) ([]commitlog.RecordBatch, error)
}

// Promises keeps the node's one promise about its cluster (package bootstrap).
type Promises interface {
	// Grant returns when the promise is on disk. It grants an identical promise again, and
	// refuses a different one.
	Grant(ctx context.Context, clusterID, initiator string, servers []string) error
}

// Keyring lists and changes the gossip keys of all members. Its methods may block for some seconds.
type Keyring interface {
	ListKeys() (*nodev1.Keyring, error)
	InstallKey(key []byte) (*nodev1.Keyring, error)
	UseKey(id string, force bool) (*nodev1.Keyring, error)
	RemoveKey(id string, force bool) (*nodev1.Keyring, error)
}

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
	// DeclaredTopic returns the properties that this node's configuration sets for a topic. ok is false if the
	// configuration has no block for that topic. Nil: there are no topic blocks.
	DeclaredTopic func(topic string) (c record.TopicConfig, ok bool)

	// Addresses returns the host:port of a node's RPC listener, or "" if it is unknown.
	Addresses func(id string) string
	// ReadIndex asks the node with that id for its ReadIndex. Nil: followers
	// refuse linearizable reads.
	ReadIndex func(ctx context.Context, leader string) (ReadPoint, error)
	// Autopilot returns this node's assessment of the servers while it leads, and nil otherwise.
	// Nil: Stats omits it.
	Autopilot func() *nodev1.Autopilot
	// Probe probes another node. It returns nil if the node answers, ErrDiskLow if it answers but is low on disk
	// space, and another error otherwise. Nil: no node is probed before a removal.
	Probe func(ctx context.Context, id string) error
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

	// Clock stamps records. Lags are measured against it, and Stats reports it. It may jump, and it may
	// differ between nodes. Nil: the system's clock.
	Clock func() time.Time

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
	if c.Addresses == nil {
		c.Addresses = func(string) string { return "" }
	}
}
