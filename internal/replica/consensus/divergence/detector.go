// Package divergence finds a node whose state differs from that of the majority (I17 in replica's DESIGN.md).
package divergence

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/datadir"
)

const (
	// askTimeout bounds one question to a voter.
	askTimeout = 2 * time.Second
	// minAskPause and maxAskPause bound the pause between two rounds of questions.
	minAskPause = 100 * time.Millisecond
	maxAskPause = 5 * time.Second
)

// Config connects a Detector with one run of Raft.
type Config struct {
	ID       string
	Interval time.Duration // between two calls of Announce; not positive: never
	// Announce puts this node's state into the log, if it leads.
	Announce func(context.Context)
	// Compare sends another node this node's digest at an entry, and returns that node's digest. It may be
	// nil.
	Compare func(ctx context.Context, id string, index, digest uint64) (known bool, theirs uint64, err error)
	// Diverged stops this node. successor is a voter that has the majority's state, or "".
	Diverged func(ctx context.Context, err *datadir.DivergenceError, successor string)
	Voters   func() []string
	Leader   func() string
	Changed  chan struct{}   // woken when a doubt begins or ends
	Stop     <-chan struct{} // ends Run
	Logger   hclog.Logger
	Metrics  *Metrics
}

// New returns a Detector whose node is not in doubt.
func New(cfg Config) *Detector { return &Detector{cfg: cfg, wake: make(chan struct{}, 1)} }

// Detector finds a state machine that differs from the others. The leader announces its state, and each node
// compares it with its own. A node is in doubt if it differs from the leader, or from a node that asks it. It
// then takes no batches and is not ready until a majority of voters has decided which state is right.
type Detector struct {
	cfg  Config
	wake chan struct{} // capacity 1: "there is a doubt"

	mu    sync.Mutex
	doubt *doubt // nil: none; guarded by mu
}

// doubt is a difference under investigation; guarded by Detector.mu.
type doubt struct {
	index, own uint64
	responses  map[string]response // the responses of the other nodes, by id
	tried      bool                // a whole round of questions did not decide the doubt
	exhausted  bool                // further questions about this entry cannot decide the doubt
}

// IsInDoubt reports whether this node may be the one that is wrong.
func (d *Detector) IsInDoubt() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.doubt != nil
}

// Differs puts this node in doubt about its state at the note's entry. If the node is already in doubt about an older
// entry, the doubt moves to this one. The other arguments are the id and the digest of the node that reported the
// difference. The id is "" if an announcement revealed the difference.
func (d *Detector) Differs(at Note, by string, digest uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.doubt == nil || at.Index > d.doubt.index {
		if d.doubt == nil {
			d.cfg.Logger.Warn("state differs; asking the voters", "node", d.cfg.ID, "index", at.Index, "by", by)
		}
		if by != "" { // the other node may stop before a scrape sees its count
			d.cfg.Metrics.Differ.Inc()
		}
		d.doubt = &doubt{index: at.Index, own: at.Digest, responses: make(map[string]response)}
		d.cfg.Metrics.doubted.Set(1)
	}
	// Digests of different entries differ on healthy nodes too, and must not count as votes.
	if by != "" && d.doubt.index == at.Index {
		d.doubt.responses[by] = response{known: true, digest: digest}
		d.doubt.exhausted = false
	}
	wait.Wake(d.wake)
	wait.Wake(d.cfg.Changed)
}

// noteAgreement ends a doubt about an entry before index, because this node's state at index matches that of another
// node that leads.
func (d *Detector) noteAgreement(index uint64) {
	d.cfg.Metrics.agreed.Set(float64(index))
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.doubt != nil && index > d.doubt.index {
		d.endDoubt("a later announcement agrees")
	}
}

// renewDoubt moves the doubt to a newer entry if the voters could not decide it at the old entry, because too few
// remember their state there or a voter is unreachable. A leader needs this, since it sees only its own announcements:
// otherwise it would never end a doubt whose cause is gone, nor transfer leadership.
func (d *Detector) renewDoubt(at Note) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.doubt == nil || !d.doubt.tried || at.Index <= d.doubt.index {
		return
	}
	d.doubt = &doubt{index: at.Index, own: at.Digest, responses: make(map[string]response)}
	wait.Wake(d.wake)
}

// endDoubt stops investigating this node's state, logs why, and signals Config.Changed. The caller holds mu.
func (d *Detector) endDoubt(why string) {
	d.cfg.Logger.Info("this node's state is no longer in doubt", "node", d.cfg.ID, "index", d.doubt.index, "why", why)
	d.doubt = nil
	d.cfg.Metrics.doubted.Set(0)
	wait.Wake(d.cfg.Changed)
}

// Compared handles the comparisons from one batch of entries. It must not block.
func (d *Detector) Compared(comparisons []Comparison) {
	for _, c := range comparisons {
		switch {
		case !c.known:
			d.cfg.Metrics.Unknown.Inc()
		case c.own != c.announced:
			d.cfg.Metrics.Differ.Inc()
			d.Differs(Note{c.index, c.own}, "", 0)
		default:
			d.cfg.Metrics.Agree.Inc()
			if c.by != d.cfg.ID {
				d.noteAgreement(c.index)
			} else { // a node always agrees with its own announcement
				d.renewDoubt(Note{c.index, c.own})
			}
		}
	}
}

// Run announces this node's state periodically while the node leads, and asks the voters for their digests while it is
// in doubt.
func (d *Detector) Run() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var announce <-chan time.Time // nil: never
	if d.cfg.Interval > 0 {
		tick := time.NewTicker(d.cfg.Interval)
		defer tick.Stop()
		announce = tick.C
	}
	var work sync.WaitGroup // the questions in flight
	defer work.Wait()
	defer cancel()
	retry := time.NewTimer(maxAskPause)
	defer retry.Stop()
	pause := time.Duration(0)
	asked := make(chan uint64, 1) // capacity 1: receives the entry index when the current round of questions ends
	asking := false
	for {
		select {
		case <-announce:
			d.cfg.Announce(ctx)
			continue
		case <-d.wake:
			pause = 0
		case <-retry.C:
		case index := <-asked:
			asking = false
			if d.judge(ctx, index) {
				return
			}
			pause = min(max(2*pause, minAskPause), maxAskPause)
			retry.Reset(pause)
			continue
		case <-d.cfg.Stop:
			return
		}
		if q, ok := d.question(); ok && !asking {
			asking = true
			work.Go(func() {
				d.ask(ctx, q)
				asked <- q.at.Index
			})
		}
	}
}

// question holds the note that is in doubt, and the voters to ask about it.
type question struct {
	at Note
	to []string
}

// question returns the next question. It always includes the leader, even after a response, because a question
// makes the leader announce its current state even if the log is idle.
func (d *Detector) question() (q question, ok bool) {
	voters := d.cfg.Voters()
	leader := d.cfg.Leader()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.doubt == nil {
		return q, false
	}
	q.at = Note{d.doubt.index, d.doubt.own}
	for _, id := range voters {
		if _, responded := d.doubt.responses[id]; id != d.cfg.ID && (!responded || id == leader) {
			q.to = append(q.to, id)
		}
	}
	// Even with no voter left to ask, judge must run once.
	return q, !d.doubt.exhausted || len(q.to) > 0
}

// ask sends the question to all its recipients at once. They learn of the difference from it.
func (d *Detector) ask(ctx context.Context, q question) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, id := range q.to {
		if d.cfg.Compare == nil {
			break
		}
		wg.Go(func() {
			known, digest, err := d.cfg.Compare(ctx, id, q.at.Index, q.at.Digest)
			if err != nil {
				return // the voter is unreachable or has not reached the entry; a later round asks again
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			known = known && machine.IsComparable(digest)
			if d.doubt == nil || d.doubt.index != q.at.Index {
				// The doubt has ended or moved. A digest of the old entry could make a healthy node stop.
				return
			}
			if known || !d.doubt.responses[id].known { // an earlier digest from this voter still counts
				d.doubt.responses[id] = response{known, digest}
			}
		})
	}
	wg.Wait()
}

// judge evaluates the responses after a round of questions about the entry at index. It returns true if it has called
// Config.Diverged, which stops this node.
func (d *Detector) judge(ctx context.Context, index uint64) bool {
	voters := d.cfg.Voters()
	d.mu.Lock()
	if d.doubt == nil {
		d.mu.Unlock()
		return false
	}
	ruling, majority, votes := rule(d.cfg.ID, d.doubt.own, voters, d.doubt.responses)
	err := &datadir.DivergenceError{Node: d.cfg.ID, Index: d.doubt.index, Own: d.doubt.own, Majority: majority, Votes: votes, Voters: len(voters)}
	var successor string // a voter that has the majority's state
	for _, id := range voters {
		if a := d.doubt.responses[id]; a.known && a.digest == majority && votes > 0 {
			successor = id
			break
		}
	}
	d.doubt.tried = d.doubt.tried || d.doubt.index == index
	switch ruling {
	case rulingInMajority:
		d.endDoubt("a majority of voters agrees")
	case rulingUndecided:
		d.doubt.exhausted = true // the next announcement ends the doubt, or makes this node ask the voters again
	}
	d.mu.Unlock()
	if ruling != rulingDiverged && ruling != rulingNoMajority {
		return false
	}
	d.cfg.Diverged(ctx, err, successor)
	return true
}
