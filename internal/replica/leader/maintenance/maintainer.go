// Package maintenance keeps a node's log short. It takes checkpoints, moves the start of the log past records that are
// deleted or packed, and removes the segments before that start. It lies beside the
// packer, whose work it completes, but each node runs it and decides for its own log.
//
// The log can start only at a checkpoint, since a restart replays the entries after one.
package maintenance

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/atrest"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/followers"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/leader/reserve"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Config connects a Maintainer with one run of Raft.
type Config struct {
	ID           string // the node's
	SegmentBytes int64

	State     State
	Store     *raftstore.Store
	Catalog   *catalog.Catalog
	Reserve   *reserve.Disk
	Followers *followers.Table

	// Checkpoint takes a checkpoint of the current state.
	Checkpoint func() error
	// ComputeCheckpoint makes a checkpoint at an earlier entry, by replaying the log up to it.
	ComputeCheckpoint func(ctx context.Context, index uint64) error
	// WakePacker tells the packer that the results of ShortenLog have changed.
	WakePacker func()

	IsRaftLeader  func() bool // reports whether Raft leads, and so sends entries to followers
	HasAppliedLog func() bool // reports whether this node leads, and has applied the entries of all earlier leaders
	HasCaughtUp   func() bool // reports whether this node has caught up with a leader since it started

	Lacking prometheus.Gauge // retained records that lie below the start of the log
	Logger  hclog.Logger
}

// State says how far the state machine is.
type State interface {
	// Applied returns the index of the newest applied entry.
	Applied() uint64
	// LogFloor returns the position below which all records are deleted or packed.
	LogFloor() record.Position
	// IsCheckpointDue reports whether the state is far enough ahead of the newest checkpoint for another.
	IsCheckpointDue() bool
	// IsRetainedBeyondCheckpoint reports whether records above the newest checkpoint are deleted or packed. Another
	// checkpoint would then let the log start later.
	IsRetainedBeyondCheckpoint() bool
}

// Maintainer does the maintenance of one log. Its exported methods may be called concurrently.
type Maintainer struct {
	cfg Config

	wake  chan struct{} // capacity 1: "a checkpoint or retention may be due"
	start logStart

	lacksRecords atomic.Bool // see LacksRecords

	// Rounds lets a test wait until the maintenance is at rest.
	Rounds atrest.Loop
}

// New returns a Maintainer, which does nothing before Run.
func New(cfg Config) *Maintainer { return &Maintainer{cfg: cfg, wake: make(chan struct{}, 1)} }

// Wake says that a checkpoint may be due, or that the log may start later. It does not block.
func (m *Maintainer) Wake() { wait.Wake(m.wake) }

// LacksRecords reports whether, at the last check, the log started above records that the cluster retains.
func (m *Maintainer) LacksRecords() bool { return m.lacksRecords.Load() }

// ShortenLog wakes the maintenance if the log may have something to remove. No segment has an entry up to the index
// purged. needsFlush says that the purge in progress waits for a further entry, or for further records to be packed.
func (m *Maintainer) ShortenLog() (purged uint64, needsFlush bool) {
	if m.cfg.Catalog.View().LogFloor() > 0 || m.isPurging() {
		m.Wake()
	}
	return m.start.purged.Load(), m.start.needsFlush.Load()
}

// SaveState wakes the maintenance to replace lost checkpoints, and waits briefly for that. Until then the state exists
// only in memory, and stopping Raft would discard it.
func (m *Maintainer) SaveState(ctx context.Context) {
	m.Wake()
	ctx, cancel := context.WithTimeout(ctx, 2*retryPause)
	defer cancel()
	for m.cfg.Store.Damage().Checkpoint != nil && wait.Sleep(ctx, 10*time.Millisecond) == nil {
	}
}
