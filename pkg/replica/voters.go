package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/replica/raftnet"
)

const (
	// diskRetryAfter is the hint to a producer that a disk keeps out.
	diskRetryAfter = time.Second
)

// voters is what a leader has heard of the others: of their disks, and how far they are.
type voters struct {
	anyLow atomic.Bool // some peer in m is low: what every Submit looks at

	mu    sync.Mutex
	m     map[string]voter // by id; guarded by mu
	asked chan struct{}    // closed by the next answer; nil: no goroutine waits; guarded by mu

	requests chan passedOn // room for one: transfers that followers ask for
}

type voter struct {
	low       bool
	end       uint64    // the last entry of ours that it is known to have
	last      time.Time // when it last answered
	unreached []string  // voters that it cannot connect to, by its last answer
	request   uint64    // number of the last transfer it asked for
}

// passedOn is a request for a transfer with the node that made it.
type passedOn struct {
	by string
	raftnet.TransferRequest
}

// heard takes note of how a peer answered an AppendEntries.
func (v *voters) heard(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
	refused := raftnet.IsRefusal(err)
	if err != nil && !refused {
		return
	}
	low := refused || raftnet.IsLow(resp)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.m == nil {
		v.m = make(map[string]voter)
	}
	was := v.m[id]
	now := voter{low: low, end: endOf(was.end, req, resp, err), last: time.Now(), unreached: was.unreached, request: was.request}
	if err == nil {
		said := raftnet.ReadRemarks(resp.Addr)
		now.unreached = said.Unreached
		if t := said.Transfer; t != nil && t.Number != was.request {
			select {
			case v.requests <- passedOn{id, *t}:
				now.request = t.Number
			default: // one is under way; the next answer asks again
			}
		}
	}
	v.m[id] = now
	if v.asked != nil {
		close(v.asked)
		v.asked = nil
	}
	if was.low == low {
		return
	}
	any := false
	for _, p := range v.m {
		any = any || p.low
	}
	v.anyLow.Store(any)
}

// endOf is the last entry of ours that a peer is known to have after its answer, where it
// was known to have those up to before. A heartbeat tells of the peer's log how long it
// was, and not whose entries they are.
func endOf(before uint64, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) uint64 {
	switch {
	case err != nil:
		return before
	case !resp.Success:
		return 0
	case raftnet.IsHeartbeat(req):
		return min(before, resp.LastLog)
	}
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// of is what is known of a peer.
func (v *voters) of(id string) voter {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.m[id]
}

// news is closed by the next answer of any peer.
func (v *voters) news() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.asked == nil {
		v.asked = make(chan struct{})
	}
	return v.asked
}

// stand says of a peer whether it is low, and whether it has answered within
// limit.
func (v *voters) stand(id string, limit time.Duration) (low, answers bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.m[id]
	return p.low, time.Since(p.last) < limit
}

// room refuses a produce when too many disks are low for it to be committed
// safely: unless a majority of voters, this node included, is above its reserve.
// As long as no voter is known to be low, no produce is refused, whichever nodes are down: that
// is Raft's affair. Once one is low, a voter that does not answer does not count.
func (e *engine) room() error {
	self := e.r.reserve.IsLow()
	if !e.r.rules.reserve || !self && !e.voters.anyLow.Load() {
		return nil
	}
	refusal := &DiskLowError{RetryAfter: diskRetryAfter}
	voters, above := 0, 0
	for _, p := range e.peers() {
		if !p.Voter {
			continue
		}
		voters++
		low, answers := self, true
		if p.ID != e.r.cfg.ID {
			low, answers = e.voters.stand(p.ID, e.silence())
		}
		switch {
		case low:
			refusal.Low = append(refusal.Low, p.ID)
		case !answers:
			refusal.Silent = append(refusal.Silent, p.ID)
		default:
			above++
		}
	}
	if !self && (len(refusal.Low) == 0 || above > voters/2) {
		return nil
	}
	if t, ok := e.r.topics.Holder(); ok {
		refusal.Holder = t.Name
	}
	e.r.metrics.diskRefused.Inc()
	return refusal
}

// silence is after how long without an answer a voter's disk is unknown.
func (e *engine) silence() time.Duration { return max(2*time.Second, 4*e.r.cfg.Heartbeat) }
