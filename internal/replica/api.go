package replica

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Defaults of Config.
const (
	// CheckpointEntries and CheckpointBytes bound how far the state machine runs ahead of the newest
	// checkpoint.
	CheckpointEntries = 4096
	CheckpointBytes   = 64 << 20
	// FlushAge is how long records stay unpacked while they fill less than four segments.
	FlushAge = 5 * time.Minute
)

// Config is what Open needs. Zero values mean the defaults above.
type Config struct {
	// ID is the node id, `<certificate name>.<8 hex>`.
	ID  string
	FS  vfs.FS
	Dir string

	Heartbeat        time.Duration
	MaxInFlightBytes int64
	SegmentBytes     int64
	ZeroAheadBytes   int64 // see commitlog.Options
	CacheBytes       int64

	// Reserve is how many bytes of the disk stay free; see DiskLowError. 0: derived from the sizes of
	// segments, log and disk.
	Reserve int64
	// Bucket has the object store for packs and restore points, if there is one.
	Bucket bucket.Config

	// These override the constants of their names.
	FlushAge          time.Duration
	CheckpointEntries uint64
	CheckpointBytes   uint64

	// Dial opens an authenticated connection to the node with that id; the
	// replica sends the preface on it. Dial must check that the peer's
	// certificate has the id's name.
	Dial func(ctx context.Context, id string) (net.Conn, error)
	// Source supplies replacements for corrupt entries. Nil: nothing is repaired, and Open refuses corruption
	// that Raft must not see.
	Source repair.Source
	// ScrubRate is how many bytes a second are read to find corruption. 0: none.
	ScrubRate int64

	// Retain has the retention limits that apply while this node leads. Give all nodes the same limits.
	Retain Retain
	// AgreedRetain returns the retention limits that a majority of voters agrees to. If Retain sets any limit, the
	// leader applies the agreed limits instead. AgreedRetain may be nil.
	AgreedRetain func() Retain
	// OutdatedTopics returns the current configurations, by name, of the topics that are about to keep more. For now the leader
	// deletes nothing of them, nor by their ages. It may be nil.
	OutdatedTopics func() map[string]record.TopicConfig
	// DisputesLag reports whether one of the OutdatedTopics may be about to get a longer compaction lag. It may be nil.
	DisputesLag func(name string, current record.TopicConfig) bool
	// TopicLimits apply while this node leads. Give all nodes the same limits.
	TopicLimits TopicLimits
	// FirstFormat is the format in which Bootstrap begins a cluster, if all founders read it. 0: Format.
	// A lower one than OldestFormat means OldestFormat.
	FirstFormat int
	// FormatOf asks the node with that id for its Format. Nil: all nodes have this version.
	FormatOf func(ctx context.Context, id string) (uint32, error)
	// PolicyChanges returns a sentence for each rule of the acl whose meaning changes when a format below OldestFormat is
	// migrated. With any, the migration waits for Upgrade. It may be nil.
	PolicyChanges func() []string
	// Witnesses returns nodes that may belong to the cluster, according to a source other than this node's log. A
	// starting node asks them, as well as its peers, whether its data is outdated. Nil: there are none.
	Witnesses func() []string
	// AnnounceInterval is how often a leader announces its state, so that the others
	// compare theirs; negative: never.
	AnnounceInterval time.Duration
	// Compare calls CompareHash on another node. Both sides must check the name in the other's certificate.
	Compare func(ctx context.Context, id string, index, digest uint64) (known bool, theirs uint64, err error)
	// ReadIndex asks the node with that id, which leads, for its ReadIndex. A follower
	// is not ready before it has a response. Nil: it does not ask.
	ReadIndex func(ctx context.Context, leader string) (record.Position, error)
	// HasReaders reports whether clients read from this node. A follower without readers learns of a commit 10 to
	// 16 ms later. Nil: the node always has readers.
	HasReaders func() bool
	// Clock is the wall clock that Replica.Clock guards. Nil: the system's. It may jump.
	Clock func() time.Time
	// ClockOf asks the node with that id for its Clock. Nil: all nodes share one.
	ClockOf func(ctx context.Context, id string) (time.Time, error)
	// TrustClock lets a single voter delete by age right after a stop, or a jump of its clock.
	TrustClock bool
	// CPU returns the CPU time that the process has used, and how many cores it may use. Calls do not overlap.
	// Nil, or a limit of 0: the node never counts as starved of CPU.
	CPU func() (used time.Duration, limit float64)
	// KeepsSlowLeader reports whether this node keeps leading although it is far slower than its followers. Nil: it hands over.
	KeepsSlowLeader func() bool

	// IsPassive turns the leader's loops off, so that no record, job or cursor expires, and no periodic job is added.
	IsPassive bool

	Logger     hclog.Logger
	Registerer prometheus.Registerer
}

// Submit takes and returns these types of package batcher.
type (
	Batch        = batcher.Batch
	Sequence     = batcher.Sequence
	Client       = batcher.Client
	Commit       = batcher.Commit
	PendingBatch = batcher.PendingBatch
	Result       = batcher.Result
	PartResult   = batcher.PartResult
)

// Retain says what the cluster keeps.
type Retain = retention.Limits

// Peer is one server of the Raft configuration.
// It is a type of its own because package devcluster hands it out.
type Peer raftstore.Peer

// State is what this node's Raft is doing.
type State string

// The states of View.State.
const (
	StateIdle      State = "idle" // Raft is not running
	StateFollower  State = "follower"
	StateCandidate State = "candidate"
	StateLeader    State = "leader"
	StateShutdown  State = "shutdown"
)

// View is the cluster as this node sees it. It is immutable.
type View struct {
	ClusterID string
	Term      uint64
	LeaderID  string // "" while no leader is known at Term
	Peers     []Peer // sorted by ID
	Ready     bool   // has caught up with a leader since it started
	Draining  bool
	State     State
	IsLeader  bool // leads, and has applied an entry of its own term
	// Unreached are the voters that this node cannot connect to, sorted. The node tries the other voters
	// only while it cannot connect to its leader.
	Unreached []string
	// EmptyLog says why the cluster must not accept its first record; see EmptyLogError. It is normally "".
	EmptyLog string
	// Migration says why data of a format below OldestFormat is not switched yet, and names the remedy. It is normally "".
	Migration string
}

// Stats is a snapshot of figures for operators and autopilot.
type Stats struct {
	State        State
	Term         uint64
	LeaderID     string
	LastIndex    uint64
	LastTerm     uint64
	CommitIndex  uint64
	AppliedIndex uint64          // by the state machine; Raft's no-ops count
	LastContact  time.Duration   // since the leader was last heard from; 0 on the leader, -1 never
	Next         record.Position // the position that the next record gets
	Lowest       record.Position // lowest that any topic keeps
	FirstIndex   uint64
	LogBytes     int64 // segments and packs
	Segments     int
	Producers    int
	Hash         uint64 // rolling hash over the applied entries
	InFlight     int64  // bytes of batches waiting or proposed
	DiskFree     uint64 // bytes that may still be written, preallocated ones included
	DiskReserve  uint64 // bytes
	DiskLow      bool   // DiskFree went below DiskReserve
	// RefusesRecords is true while this node falls behind, because its disk is too full for the leader's records.
	RefusesRecords bool
	Ready          bool
	Draining       bool
	Damaged        uint64             // entries that cannot be read and wait for repair
	Scrub          commitlog.Scrubbed // Bytes includes packs
	Packs          packer.Report
	Frontiers      []byte // see election.Frontiers.Wire
	// SlowLeader says what this node last did as a slow leader, and why. It is a sentence without its subject, or "".
	SlowLeader string
}
