// Package batcher packs the batches of many producers into Raft entries, and reports the outcome of each batch.
package batcher

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/future"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// retryAfter is the delay suggested to a producer whose batch would exceed Config.MaxBytes. By then some of the
// entries in flight have been synced and replicated.
const retryAfter = 50 * time.Millisecond

// MaxEntriesInFlight is the most entries in a round.
const MaxEntriesInFlight = 4

// Config connects a Batcher with one run of Raft.
type Config struct {
	Apply     func(payload []byte) raft.ApplyFuture // its response is an *ApplyResult
	NotLeader func() error                          // returns the error for a batch that was certainly not appended
	Term      func() uint64                         // returns Raft's current term
	Log       *commitlog.Log
	MaxBytes  int64           // limit on the total size of the batches that wait or are in flight
	Done      chan struct{}   // closed when Raft is gone; ends its unanswered futures
	Stop      <-chan struct{} // closed after Done
	Metrics   *Metrics
}

// ApplyResult is the state machine's response to an entry of batches.
type ApplyResult struct {
	Outcomes []machine.Outcome
	Term     uint64
	Next     record.Position // the position after the entry
}

// Batcher is group commit. One goroutine (propose) packs the waiting batches into
// entries and proposes them in order; another (collect) waits for the entries, in the
// same order.
//
// Raft's main loop notices a commit only between two writes to its log. Proposing an entry while another is in flight
// would therefore delay the other's answer by a disk sync, and leave its producers idle. So the batcher proposes in
// rounds: when nothing is in flight, it proposes up to MaxEntriesInFlight entries together, which Raft usually stores
// with one sync. Unless an entry is full, a round first waits until the producers that were just answered have had time
// to send again. Otherwise they would split into two groups that wait for each other's commits (see finishEntry).
type Batcher struct {
	cfg Config

	mu              sync.Mutex
	queue           []*PendingBatch // waiting, in Submit's order; guarded by mu
	queued          int64           // bytes of queue; guarded by mu
	bytes           int64           // the size of batches waiting or in flight; guarded by mu
	entriesInFlight int             // entries in flight; guarded by mu
	roundBatches    int             // the batches of the newest round; guarded by mu
	lastProposed    time.Time       // when that round was proposed; guarded by mu
	gather          gatherState     // guarded by mu
	closed          bool            // guarded by mu; once true nothing is queued
	idle            wait.Signal     // fired when bytes is 0; guarded by mu

	ahead map[[16]byte]int // the number of batches waiting or in flight, by producer; guarded by mu

	work      chan struct{}  // capacity 1: "a round may be due"
	proposals chan *proposal // capacity: entries in flight, so sending never blocks
}

// New returns a Batcher, which proposes nothing before Run.
func New(cfg Config) *Batcher {
	return &Batcher{
		cfg: cfg, work: make(chan struct{}, 1), ahead: make(map[[16]byte]int),
		proposals: make(chan *proposal, MaxEntriesInFlight),
	}
}

// Run blocks until Config.Stop is closed, and every batch has its outcome.
func (b *Batcher) Run() {
	go b.propose() // collect returns only after propose has ended
	b.collect()
}

// Submit queues a batch. It never waits.
func (b *Batcher) Submit(batch Batch) (*PendingBatch, error) { return b.SubmitIf(batch, nil) }

// SubmitIf is like Submit, but first calls the check function, which may be nil, and refuses the batch with its error.
// The function runs under the batcher's lock, and receives the number of waiting or in-flight batches of each
// producer.
//
// A check is valid for one term: a batch that is still queued in a later term ends with ErrOutcomeUnknown. The same
// applies to a batch in which a part has a Done mark and a request id, because the caller has checked that id against
// the log (I32).
func (b *Batcher) SubmitIf(batch Batch, check func(ahead map[[16]byte]int) error) (*PendingBatch, error) {
	p := &PendingBatch{
		batch:     batch,
		submitted: time.Now(),
		size:      int64(len(batch.Records) + entry.HeaderSize(batch.Key != [16]byte{}) + entry.MarksSize(batch.Marks...)),
		done:      make(chan struct{}),
	}
	if batch.Parts != nil {
		p.size += int64(entry.PartsSize(batch.Parts))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, b.cfg.NotLeader()
	}
	if b.bytes > 0 && b.bytes+p.size > b.cfg.MaxBytes {
		b.cfg.Metrics.overloaded.Inc()
		return nil, &OverloadedError{RetryAfter: retryAfter}
	}
	if batch.hasKeyedDone() {
		p.term = cmp.Or(batch.CheckedIn, b.cfg.Term())
	} else if check != nil {
		p.term = b.cfg.Term()
	}
	if check != nil {
		if err := check(b.ahead); err != nil {
			return nil, err
		}
	}
	if batch.Producer != [16]byte{} {
		b.ahead[batch.Producer]++
	}
	b.bytes += p.size
	b.cfg.Metrics.inFlight.Set(float64(b.bytes))
	b.queue = append(b.queue, p)
	b.queued += p.size
	if b.entriesInFlight == 0 && (len(b.queue) == 1 || len(b.queue) == b.gather.targetBatches || b.queued >= entry.FullBytes) {
		b.wake()
	}
	return p, nil
}

// gatherState says how long the next round waits for more batches while nothing is in flight.
type gatherState struct {
	until         time.Time // the round waits at most until then
	targetBatches int       // or until it has this many batches
	minBatches    int       // the wait was useful if the round gets this many batches; 0: the round does not wait
	skipsLeft     int       // how many more rounds skip the wait, because an earlier wait brought too few batches
}

const (
	// maxGatherDelay bounds how long a round waits.
	maxGatherDelay = time.Millisecond
	// gatherSkips is how many rounds skip the wait after a wait that brought too few batches.
	gatherSkips = 16
)

// wake makes propose check whether a round is due.
func (b *Batcher) wake() { wait.Wake(b.work) }

// isDue reports whether the next round should be proposed now. If the round only waits for time to pass, the second
// result is the remaining time.
func (b *Batcher) isDue() (ok bool, after time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case len(b.queue) == 0 || b.entriesInFlight > 0:
		return false, 0
	case b.queued >= entry.FullBytes || len(b.queue) >= b.gather.targetBatches:
		return true, 0
	}
	after = time.Until(b.gather.until)
	return after <= 0, after
}

// finishEntry counts an entry that is no longer in flight, and whose batches are about to be answered. After the last
// entry of a round, the next round waits for as many new batches as this one had, for at most a quarter of the time that
// this one took. If fewer than half arrive, the following rounds do not wait.
func (b *Batcher) finishEntry() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.entriesInFlight--; b.entriesInFlight > 0 {
		return
	}
	switch g, batches := &b.gather, b.roundBatches; {
	case g.skipsLeft > 0:
		*g = gatherState{skipsLeft: g.skipsLeft - 1}
	case 4*batches < len(b.queue):
		*g = gatherState{} // too few producers were answered to justify delaying the queued batches
	default:
		now := time.Now()
		*g = gatherState{
			until:         now.Add(min(now.Sub(b.lastProposed)/4, maxGatherDelay)),
			targetBatches: len(b.queue) + batches,
			minBatches:    len(b.queue) + (batches+1)/2,
		}
	}
	if len(b.queue) > 0 {
		b.wake()
	}
}

// propose runs until Config.Stop is closed.
func (b *Batcher) propose() {
	defer close(b.proposals)
	gatherTimer := time.NewTimer(maxGatherDelay)
	defer gatherTimer.Stop()
	for {
		select {
		case <-b.work:
		case <-gatherTimer.C:
		case <-b.cfg.Stop:
			b.close()
			return
		}
		if due, after := b.isDue(); due {
			b.proposeRound(b.takeRound())
		} else if after > 0 {
			gatherTimer.Reset(after)
		}
	}
}

// proposeRound passes the entries to Raft and to collect. It does nothing else between the entries, so that Raft
// usually finds them waiting together.
func (b *Batcher) proposeRound(round []*proposal) {
	var payloads [MaxEntriesInFlight][]byte
	for i, pr := range round {
		payloads[i] = pr.encode()
		b.cfg.Metrics.entryBytes.Observe(float64(len(payloads[i])))
		pr.traceProposal()
	}
	for i, pr := range round {
		pr.future = b.cfg.Apply(payloads[i])
	}
	for _, pr := range round {
		pr.taken = future.EndWith(pr.future, b.cfg.Done)
		b.proposals <- pr
	}
}

// collect runs until propose has ended and every proposal is decided.
func (b *Batcher) collect() {
	for pr := range b.proposals {
		err := pr.future.Error()
		// Release the bytes before answering, so that the producers' next batches fit.
		b.release(pr.waiting...)
		b.finishEntry()
		if err == nil {
			if a, ok := pr.future.Response().(*ApplyResult); ok {
				pr.traceCommit(pr.future.Index(), a.Term)
				b.locate(a.Outcomes)
				pr.decide(a.Outcomes, a.Next)
				b.cfg.Metrics.count(pr)
				continue
			}
		}
		switch {
		case future.IsNotSent(err), errors.Is(err, raft.ErrRaftShutdown) && !pr.taken:
			err = b.cfg.NotLeader()
		case errors.Is(err, raft.ErrLeadershipTransferInProgress):
			err = ErrDraining
		default:
			err = ErrOutcomeUnknown
			b.cfg.Metrics.unknown.Add(float64(len(pr.waiting)))
		}
		for _, p := range pr.waiting {
			p.fail(err)
		}
	}
}

// close refuses further batches and ends the waiting batches: none was proposed.
func (b *Batcher) close() {
	b.mu.Lock()
	b.closed = true
	queue := b.queue
	b.queue, b.queued = nil, 0
	b.mu.Unlock()
	for _, p := range queue {
		b.release(p)
		p.fail(b.cfg.NotLeader())
	}
}

func (b *Batcher) release(batches ...*PendingBatch) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.releaseLocked(batches...)
}

func (b *Batcher) releaseLocked(batches ...*PendingBatch) {
	for _, p := range batches {
		b.bytes -= p.size
		if id := p.batch.Producer; b.ahead[id] > 1 {
			b.ahead[id]--
		} else {
			delete(b.ahead, id)
		}
	}
	b.cfg.Metrics.inFlight.Set(float64(b.bytes))
	if b.bytes == 0 {
		b.idle.Fire()
	}
}

// WaitDrained waits until no batch waits or is in flight.
func (b *Batcher) WaitDrained(ctx context.Context) error {
	b.mu.Lock()
	if b.bytes == 0 {
		b.mu.Unlock()
		return nil
	}
	idle := b.idle.Next()
	b.mu.Unlock()
	return wait.For(ctx, idle)
}

// Load returns the bytes of the batches that wait or are in flight.
func (b *Batcher) Load() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.bytes
}

// locate turns the repeated parts among outcomes into duplicates, by looking their offsets up in the index.
// A part stays Repeated if retention or damage has removed its record from the index.
func (b *Batcher) locate(outcomes []machine.Outcome) {
	for _, o := range outcomes {
		for i, p := range o.Parts {
			if p.Verdict != machine.Repeated {
				continue
			}
			if a, err := b.cfg.Log.BatchAt(uint64(p.Position)); err == nil && a.FirstOffset == uint64(p.Position) {
				o.Parts[i] = machine.PartOutcome{Verdict: machine.Duplicate, Offset: record.Offset(a.Link.Offset), Resent: true}
			}
		}
	}
}

// isStale reports whether p was checked in an earlier term. Other leaders may have appended since.
func (b *Batcher) isStale(p *PendingBatch) bool { return p.term != 0 && p.term != b.cfg.Term() }

// dropStale ends the stale batches at the head of the queue with ErrOutcomeUnknown. It does not report a refusal,
// because the producer would conclude that its later batches were refused too, although they stay queued. mu is held.
func (b *Batcher) dropStale() {
	for len(b.queue) > 0 && b.isStale(b.queue[0]) {
		p := b.queue[0]
		b.queue[0], b.queue = nil, b.queue[1:]
		b.queued -= p.size
		b.releaseLocked(p)
		b.cfg.Metrics.unknown.Inc()
		p.fail(ErrOutcomeUnknown)
	}
}

// takeRound removes the batches of the next round from the queue, and returns its entries.
func (b *Batcher) takeRound() (round []*proposal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.roundBatches = 0
	for b.dropStale(); len(b.queue) > 0 && len(round) < MaxEntriesInFlight; b.dropStale() {
		pr := b.takeEntry()
		round = append(round, pr)
		b.roundBatches += len(pr.waiting)
	}
	b.entriesInFlight, b.lastProposed = len(round), time.Now()
	if b.gather.minBatches > b.roundBatches {
		b.gather = gatherState{skipsLeft: gatherSkips}
	}
	return round
}

// takeEntry removes the batches of the next entry from the queue, which is not empty: as many as fit, and at least
// one. mu is held.
func (b *Batcher) takeEntry() *proposal {
	var size int64
	n := 0
	for n < len(b.queue) && (n == 0 || size+b.queue[n].size <= entry.FullBytes && !b.isStale(b.queue[n])) {
		size += b.queue[n].size
		n++
	}
	pr := &proposal{waiting: b.queue[:n:n]}
	b.queue = b.queue[n:]
	b.queued -= size
	if len(b.queue) == 0 {
		b.queue = nil // drop the reference to the array, which pr.waiting still uses
	}
	for i, p := range pr.waiting {
		if i > 0 && canMerge(&pr.waiting[i-1].batch, &p.batch) {
			pr.groups[len(pr.groups)-1]++
		} else {
			pr.groups = append(pr.groups, 1)
		}
	}
	return pr
}
