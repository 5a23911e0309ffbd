// Package repair finds corruption in a node's data, and replaces it with data from other nodes.
//
// A Scrubber reads everything on disk repeatedly, so that corruption is found while other nodes still have the
// data. A Repairer repairs the corruption that any reader has found: entries, checkpoints, the term and vote, and
// the offset index. It proves each replacement first. proof.go has the rules for data that no peer can prove.
package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// minPause and maxPause bound the pause between two attempts to repair.
	minPause = 50 * time.Millisecond
	maxPause = 5 * time.Second
	// responseTimeout bounds one request to a peer. The Source bounds transfers of entries and checkpoints itself.
	responseTimeout = 5 * time.Second
)

// Node is the running node whose data is repaired.
type Node interface {
	// Guard runs f, which uses the store. If the store has a fatal fault, f ends and Guard returns the fault.
	Guard(f func() error) error
	// WithoutRaft runs f as Guard does, but only while Raft is stopped. If Raft is running or starting, it returns an
	// error and does not run f. If f fails on a full disk, WithoutRaft may free space and run f again.
	WithoutRaft(f func() error) error
	// IsRaftRunning reports whether Raft runs. While it does, entries that it has yet to read are not
	// replaced.
	IsRaftRunning() bool
	// Committed returns the highest entry that the node knows to be committed.
	Committed() uint64
	// PrepareForRepair makes a corrupt node give up leadership, and stops Raft if Raft has yet to read the corruption.
	// interrupted is true if the corruption has ended one of Raft's goroutines. PrepareForRepair returns false if Raft
	// is being started or stopped. The caller must then repair nothing.
	PrepareForRepair(ctx context.Context, d raftstore.Damage, interrupted bool) bool
	// Resume starts Raft if no corruption prevents it. It returns true if that has to be tried again.
	Resume() (again bool)
	// Fail stops the node with a fatal error.
	Fail(err error)
}

// Config is what a Repairer needs.
type Config struct {
	ID        string // the id of this node
	Heartbeat time.Duration
	Store     *raftstore.Store
	Node      Node
	Source    Source
	Logger    hclog.Logger
	// HasLostEntries reports whether a node has lost entries that it had acknowledged, at or after the given index. The last
	// argument is the newest entry that the node's log has. HasLostEntries may be nil.
	HasLostEntries func(id string, index uint64, newest raftstore.EntryID) bool
	// WithSpace is the argument of Store.NewSink for received checkpoints. It may be nil.
	WithSpace func(write func() error) error
	// BeforeReplay lets a simulation limit the tables of the machine in ComputeCheckpoint. It may be nil.
	BeforeReplay func(*machine.Machine)
	// Installs counts checkpoints that replaced all of this node's data.
	Installs   prometheus.Counter
	Registerer prometheus.Registerer // may be nil
}

// Repairer replaces this node's corrupt data with data from its peers. No other component does that.
//
// Raft does not run while there is corruption that it must not see. With any other corruption the node keeps running,
// and serves everything except the corrupt ranges.
type Repairer struct {
	Config
	metrics  *metrics
	wake     chan struct{}          // capacity 1
	machines chan struct{}          // capacity 1; see withMachine
	waitsFor atomic.Pointer[string] // nil: nothing is corrupt

	// Only the goroutine of Run uses these:

	lastLogged     string                 // the corruption that was logged last
	firstResponses map[string]observation // each voter's first response; see repairTail
	corrupted      bool                   // an episode of corruption has begun
	corruptedSince time.Time              // when the episode began
}

// New returns a Repairer that Run starts.
func New(c Config) *Repairer {
	return &Repairer{Config: c, metrics: newMetrics(c.Registerer), wake: make(chan struct{}, 1), machines: make(chan struct{}, 1)}
}

// Wake makes the Repairer look for corruption now. It does not block.
func (r *Repairer) Wake() { wait.Wake(r.wake) }

// WaitsFor returns what the repair waits for, "" if nothing is corrupt.
func (r *Repairer) WaitsFor() string {
	if s := r.waitsFor.Load(); s != nil {
		return *s
	}
	return ""
}

// Run repairs until ctx ends.
func (r *Repairer) Run(ctx context.Context) {
	backoff := wait.Backoff{Min: minPause, Max: maxPause}
	for ctx.Err() == nil {
		left, progress := r.round(ctx)
		if !left {
			r.endEpisode()
			backoff.Reset()
			select {
			case <-r.wake:
			case <-ctx.Done():
			}
			continue
		}
		if progress {
			backoff.Reset()
			continue
		}
		timer := time.NewTimer(backoff.Next())
		select {
		case <-r.wake:
			backoff.Reset()
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// round tries once to repair all corruption. It reports whether any work is left, and whether the corruption has shrunk.
func (r *Repairer) round(ctx context.Context) (left, progress bool) {
	// The order matters: a Raft that is still starting may have lost a goroutine already, and the next round
	// must see that.
	interrupted := false
	if r.Node.IsRaftRunning() {
		interrupted = r.Store.TakeInterrupted()
	}
	d := r.Store.Damage()
	if !interrupted && !d.IsRepairNeeded() {
		return r.Node.Resume(), false
	}
	if !r.corrupted {
		r.corrupted = true
		r.corruptedSince = time.Now()
		// The node may have acknowledged entries since the last episode, so the responses from then prove nothing.
		r.firstResponses = make(map[string]observation)
		r.metrics.corruptions.Inc()
		r.metrics.repairing.Set(1)
	}
	if !r.Node.PrepareForRepair(ctx, d, interrupted) {
		return true, false
	}
	err := r.repair(ctx, d)
	if ctx.Err() != nil {
		return true, false
	}
	after := r.Store.Damage()
	if len(after.Log) > 0 && !r.Node.IsRaftRunning() && err == nil {
		err = fmt.Errorf("%s", after.Log[0])
	}
	r.reportRemaining(after, err)
	mustRetry := r.Node.Resume()
	return mustRetry || after.IsRepairNeeded(), hasLessCorruption(d, after)
}

// errorsOf returns the corruption of the term and vote, and of checkpoints.
func errorsOf(d raftstore.Damage) []error {
	return slices.DeleteFunc([]error{d.Stable, d.Checkpoint, d.Base}, func(err error) bool { return err == nil })
}

// hasLessCorruption reports whether the second report lists less corruption than the first.
func hasLessCorruption(before, after raftstore.Damage) bool {
	count := func(d raftstore.Damage) (n uint64) {
		for _, l := range d.Log {
			n += l.Entries() + 1
		}
		return n + uint64(len(d.Offsets)+len(errorsOf(d)))
	}
	return count(after) < count(before)
}

// endEpisode ends an episode of corruption.
func (r *Repairer) endEpisode() {
	if !r.corrupted {
		return
	}
	r.corrupted = false
	r.lastLogged = ""
	r.firstResponses = nil
	r.waitsFor.Store(nil)
	r.metrics.repairs.Inc()
	r.metrics.repairing.Set(0)
	r.Logger.Info("all corruption is repaired", "node", r.ID)
}

// reportRemaining stores the remaining corruption and its reason for WaitsFor, and logs them when they change.
func (r *Repairer) reportRemaining(d raftstore.Damage, err error) {
	var what []string
	for _, e := range errorsOf(d) {
		what = append(what, e.Error())
	}
	if n := len(d.Log); n > 0 {
		what = append(what, fmt.Sprintf("%d corrupt ranges of entries, the first %d to %d", n, d.Log[0].First, max(d.Log[0].First, d.Log[0].Last)))
	}
	if n := len(d.Offsets); n > 0 {
		what = append(what, fmt.Sprintf("%d corrupt offset files", n))
	}
	if len(what) == 0 {
		return
	}
	s := strings.Join(what, "; ")
	if err != nil {
		s += ": " + err.Error()
	}
	r.waitsFor.Store(&s)
	if s != r.lastLogged {
		r.lastLogged = s
		r.Logger.Warn("repairing", "node", r.ID, "damage", s, "raft", r.Node.IsRaftRunning())
	}
}

// repair tries to repair each part of the corruption from each peer. Its error explains why corruption remains.
func (r *Repairer) repair(ctx context.Context, d raftstore.Damage) error {
	config := r.configuration()
	peers := r.peersOf(config)
	if len(peers) == 0 && (d.Blocked || len(d.Log) > 0) {
		return r.noPeerError(d)
	}
	var errs []error
	if d.Checkpoint != nil {
		return r.repairCheckpoint(ctx, peers) // gaps in the log show only after the checkpoint is repaired
	}
	if d.Base != nil && len(peers) == 0 {
		errs = append(errs, r.noPeerError(d))
	} else if d.Base != nil && !r.canBaseWait(d) {
		errs = append(errs, r.repairBase(ctx, r.startsOf(ctx, peers)))
		d = r.Store.Damage() // the start may have moved
	}
	for _, l := range d.Log {
		if err := r.repairEntries(ctx, l, peers); err != nil {
			errs = append(errs, err)
		}
	}
	if d, ok := r.uncommittedCorruption(); ok {
		errs = append(errs, r.repairTail(ctx, d, votersOf(config)))
	}
	// The log comes first: a corrupt entry may hide a higher term, or a configuration with other voters.
	if d.Stable != nil && len(r.Store.Damage().Log) == 0 {
		errs = append(errs, r.repairStable(ctx, votersOf(config)))
	}
	for _, o := range d.Offsets {
		if err := r.withMachine(ctx, func() error { return r.repairOffsets(o) }); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// uncommittedCorruption returns the first run of corrupt entries that are not known to be committed. It returns none while
// Raft is running.
func (r *Repairer) uncommittedCorruption() (d commitlog.Damage, ok bool) {
	if r.Node.IsRaftRunning() {
		return d, false
	}
	committed := r.Node.Committed()
	for _, l := range r.Store.Damage().Log {
		if l.First > committed {
			return l, true
		}
	}
	return d, false
}

// noPeerError returns the error for corruption that no other node can repair. If Raft cannot run with that corruption, it also
// stops the node.
func (r *Repairer) noPeerError(d raftstore.Damage) error {
	err := errors.New("no other node is known to have the data; restore this node's data directory from a backup (logd inspect, logd recover)")
	switch {
	case d.Stable != nil:
		err = errors.New("no other node is known to have the data. " + exportAdvice)
	case len(d.Log) > 0:
		err = errors.New("no other node is known to have the data. " + salvageAdvice(d.Log[0].Path))
	}
	if d.Blocked && !r.Node.IsRaftRunning() {
		for _, e := range errorsOf(d) {
			err = fmt.Errorf("%w: %w", e, err)
		}
		if len(d.Log) > 0 {
			err = fmt.Errorf("%s: %w", d.Log[0], err)
		}
		r.Node.Fail(err)
	}
	return err
}

// tryPeers asks the peers in turn until one succeeds. If none does, it returns their errors.
func tryPeers(ctx context.Context, peers []string, ask func(ctx context.Context, id string) (bool, error)) error {
	var errs []error
	for _, id := range peers {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		ok, err := ask(ctx, id)
		if ok {
			return nil
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", id, err))
		}
	}
	return errors.Join(errs...)
}
