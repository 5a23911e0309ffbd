package slow

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// regularInterval is the time between rounds of probes while the proxy reads from followers, or avoids one.
	regularInterval = 500 * time.Millisecond
	// quickInterval is that time after a late probe or an overdue read. A frozen follower is thus avoided within 150 ms
	// of its first overdue read.
	quickInterval = 25 * time.Millisecond
	// maxRound ends a round in which no follower responds.
	maxRound = time.Second
	// probeTimeout ends a probe, so that a single lost call does not make its follower late forever.
	probeTimeout = 2 * time.Second
	// busyLinkRate is the traffic, in bytes a second, from which a probe may be waiting behind other data.
	busyLinkRate = 128 << 10
)

// Node is the connection to a follower. Its counters only grow.
type Node interface {
	// Probe makes a call that needs no work. ok is false unless the node has responded.
	Probe(ctx context.Context) (_ Response, ok bool)
	// Calls counts the clients' calls and streams that have begun, and InFlight those that are open.
	Calls() int64
	InFlight() int64
	// Answers counts the responses to reads.
	Answers() int64
	// Received counts bytes.
	Received() int64
}

// Response is a node's response to a probe.
type Response struct {
	Position    record.Position
	HasPosition bool // false if the response had no readable position
}

// Follower is a follower that responds to reads, by its own description.
type Follower struct {
	ID, Name string
	Node     Node
	IsLocal  bool // it is in the proxy's zone
	IsUsable bool // it would be in the routing table, unless it is slow
	View     View
}

// Monitor probes the followers, and says which to avoid. Its methods are safe for concurrent use, and only Run blocks.
type Monitor struct {
	overdue  chan struct{} // capacity 1
	verdicts atomic.Pointer[map[string]Verdict]

	mu        sync.Mutex
	followers []Follower       // guarded by mu; replaced, never changed
	outrun    map[string]int64 // by the follower's id; guarded by mu
}

// NewMonitor returns a Monitor that knows no follower.
func NewMonitor() *Monitor {
	m := &Monitor{overdue: make(chan struct{}, 1)}
	m.verdicts.Store(new(map[string]Verdict))
	return m
}

// SetFollowers replaces the followers. It keeps the slice.
func (m *Monitor) SetFollowers(followers []Follower) {
	m.mu.Lock()
	defer m.mu.Unlock()
	outrun := make(map[string]int64, len(followers))
	for _, f := range followers {
		outrun[f.ID] = m.outrun[f.ID]
	}
	m.followers = followers
	m.outrun = outrun
}

// Verdicts returns the followers to avoid, by their ids. The caller must not change the map.
func (m *Monitor) Verdicts() map[string]Verdict { return *m.verdicts.Load() }

// Overdue reports that a follower has not responded as soon as expected. That only brings the next probes forward.
func (m *Monitor) Overdue() { wait.Wake(m.overdue) }

// Outrun reports that a read was overdue at the follower with that id, and that another follower then served it at
// once. It counts only if the first is known to have had the position that the read needed, and so did not wait for it.
func (m *Monitor) Outrun(id string, needed record.Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.followers {
		if f.ID == id && f.View.Position >= needed {
			m.outrun[id]++
		}
	}
}

// Run probes until ctx ends. It calls changed whenever the result of Verdicts has changed.
func (m *Monitor) Run(ctx context.Context, changed func()) {
	p := &prober{ended: make(chan *probe), inFlight: map[string]*probe{}}
	defer p.running.Wait()
	var calls int64
	for {
		began := time.Now()
		followers, outrun := m.snapshot()
		p.setFollowers(followers)
		// Idle proxies send no probes, since there may be thousands of them.
		callsBefore := calls
		var open int64
		calls, open = countCalls(followers)
		isNeeded := calls != callsBefore || open > 0 || p.judge.hasSuspect() || len(m.Verdicts()) > 0
		if isNeeded && len(followers) > 1 {
			p.runRound(ctx, followers)
			p.judgeViews(followers, outrun)
		}
		p.judge.endPauses(time.Now())
		if verdicts := p.judge.verdicts(); !maps.Equal(verdicts, m.Verdicts()) {
			m.verdicts.Store(&verdicts)
			changed()
		}
		p.idle(ctx, began.Add(quickInterval), nil)
		if !p.judge.hasSuspect() || len(followers) < 2 {
			p.idle(ctx, p.judge.nextRound(began), m.overdue)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

func (m *Monitor) snapshot() ([]Follower, map[string]int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.followers, maps.Clone(m.outrun)
}

func countCalls(followers []Follower) (begun, open int64) {
	for _, f := range followers {
		begun += f.Node.Calls()
		open += f.Node.InFlight()
	}
	return begun, open
}
