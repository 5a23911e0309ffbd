// Package handover decides when a leader should give its leadership to another voter. Raft replaces a leader only if it
// is gone, but a leader that still sends heartbeats can serve its clients badly:
//
//   - Its disk is below the reserve, while those of a majority are not (handover.go).
//   - It accepts no new connections. Its followers notice that (reach.go), and it acts on their reports (handover.go).
//   - It is far slower than its followers (slowleader.go).
//
// The package chooses the moment and the successor, and Node.Transfer does the rest. Every node runs it, since
// followers supply the reports.
package handover

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/consensus/followers"
	"github.com/logd-io/logd/internal/replica/consensus/slowness"
)

// Node is one run of Raft, as the rules see it.
type Node interface {
	// Cluster returns the cluster as this node has last published it.
	Cluster() Cluster
	// Changes returns a channel that is closed when Cluster may have changed. Take it before calling Cluster.
	Changes() <-chan struct{}
	// Voters returns the voters of Raft's newest configuration, which Cluster may not show yet.
	Voters() []string
	// CommitIndex returns Raft's commit index.
	CommitIndex() uint64

	// IsDiskLow reports whether this node's disk is below its reserve.
	IsDiskLow() bool
	// IsRepairing reports whether this node waits for the repair of corrupt data, and can expect it.
	IsRepairing() bool
	// CanLead reports whether this node is ready, has intact data, and has applied the entries up to committed.
	CanLead(committed uint64) bool

	// ReportSpeed puts an encoded slowness.Report into this node's responses to its leader.
	ReportSpeed(report []byte)
	// ReportUnreached puts the voters that this node cannot connect to into its responses to its leader.
	ReportUnreached(ids []string)

	// Probe opens a new connection to a node, and returns nil if that works.
	Probe(id string) error
	// Transfer transfers leadership to target, or to any suitable voter if target is "".
	Transfer(ctx context.Context, target string) error
	// IsTransferring reports whether a transfer is in flight, whoever has started it.
	IsTransferring() bool
}

// Cluster is what the rules need to know of the cluster.
type Cluster struct {
	Term       uint64
	LeaderID   string // "" while no leader is known
	Voters     []string
	IsLeader   bool // this node leads, and has applied an entry of its own term
	IsDraining bool // this node is shutting down, and gives up leadership anyway
}

// Config connects the rules with one run of Raft.
type Config struct {
	ID        string // this node's
	Node      Node
	Followers *followers.Table // the followers' reports to this node while it leads
	Memory    *Memory

	TransferTimeout time.Duration                              // about as long as an election takes
	CPU             func() (used time.Duration, limit float64) // returns the process's CPU time, and the cores that it may use
	KeepsSlowLeader func() bool                                // reports whether the operator forbids a slow leader's handover
	AwaitCPU        func()                                     // lets a test in virtual time make a timer late

	Metrics Metrics
	Logger  hclog.Logger
}

// Metrics show the operator what WatchSpeed finds.
type Metrics struct {
	CPUWait       prometheus.Gauge       // seconds
	Slow          prometheus.Gauge       // 1 while this node is a slow leader
	SlowHandovers *prometheus.CounterVec // by slowness.Cause
}

// Memory is what the rules keep from one run of Raft to the next. Without it, a restart of Raft would end the cooldowns
// that keep leadership from going round. The zero value is ready for use.
type Memory struct {
	judge  slowness.Judge         // used only by the current WatchSpeed
	notice atomic.Pointer[string] // see Notice

	noHandoverUntil atomic.Int64 // until when, in unix ns, this node keeps leading though others cannot connect to it
}

// Notice says what this node last did as a slow leader, and why. It is a sentence without its subject, or "".
func (m *Memory) Notice() string {
	if notice := m.notice.Load(); notice != nil {
		return *notice
	}
	return ""
}

// Rules applies the rules for one run of Raft. Each of its Watch methods needs a goroutine, since a transfer or an
// attempt to connect blocks for seconds.
type Rules struct {
	cfg   Config
	meter slowness.Meter // how long this node waits for its CPU and its disk
}

// New returns Rules. It starts no goroutine.
func New(cfg Config) *Rules { return &Rules{cfg: cfg} }
