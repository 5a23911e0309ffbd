package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/replica/raftnet"
)

const (
	// diskRetryAfter is the retry hint for a producer that is refused for low disk space.
	diskRetryAfter = time.Second
)

// voters holds what a leader knows of its followers: their disks and their progress.
type voters struct {
	anyLow atomic.Bool // some peer in m is low; every Submit reads it

	mu    sync.Mutex
	m     map[string]voter // by id; guarded by mu
	asked chan struct{}    // closed by the next answer; nil: no goroutine waits; guarded by mu

	requests chan relayedTransfer // capacity 1: transfers that followers ask for
}

type voter struct {
	low       bool
	spent     bool // as reserve.Disk.IsSpent
	log       peerLog
	last      time.Time // when it last answered
	unreached []string  // voters that it cannot connect to, by its last answer
	request   uint64    // number of the last transfer it asked for
}

// relayedTransfer is a request for a transfer with the node that made it.
type relayedTransfer struct {
	by string
	raftnet.TransferRequest
}

// heard records a peer's answer to an AppendEntries.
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
	now := voter{low: low, spent: was.spent, log: was.log, last: time.Now(), unreached: was.unreached, request: was.request}
	if err == nil {
		now.log = was.log.after(req, resp)
		said := raftnet.ReadRemarks(resp.Addr)
		now.unreached, now.spent = said.Unreached, said.IsSpent
		if t := said.Transfer; t != nil && t.Number != was.request {
			select {
			case v.requests <- relayedTransfer{id, *t}:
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

// peerLog is how much of this leader's log a peer has. Entries, announcements of commits and heartbeats
// travel on different connections, so the leader can get their answers in any order.
type peerLog struct {
	term     uint64
	accepted uint64 // the highest entry that the peer has accepted in term
	length   uint64 // of the peer's log; below accepted if the peer lost entries, or its answer came late
}

// end returns the last entry of this leader that the peer is known to have.
func (p peerLog) end() uint64 { return min(p.accepted, p.length) }

// after returns p as changed by the peer's answer to req. The answer to a heartbeat gives only the length
// of the peer's log, not which leader wrote it. If that answer is late, the next one corrects it.
func (p peerLog) after(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) peerLog {
	if req.Term < p.term {
		return p
	}
	if req.Term > p.term || !resp.Success {
		p = peerLog{term: req.Term}
	}
	switch {
	case !resp.Success:
	case raftnet.IsHeartbeat(req):
		p.length = resp.LastLog
	default:
		has := req.PrevLogEntry + uint64(len(req.Entries))
		p.accepted, p.length = max(p.accepted, has), max(p.length, has)
	}
	return p
}

// of returns the recorded state of a peer.
func (v *voters) of(id string) voter {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.m[id]
}

// news returns a channel that the next answer of any peer closes.
func (v *voters) news() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.asked == nil {
		v.asked = make(chan struct{})
	}
	return v.asked
}

// stand reports whether a peer is below its reserve, and whether it has answered within limit.
func (v *voters) stand(id string, limit time.Duration) (low, answers bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.m[id]
	return p.low, time.Since(p.last) < limit
}

// room returns a *DiskLowError unless this node and a majority of voters are above their reserve. While no
// voter is known to be low, room refuses nothing, and leaves nodes that are down to Raft. Once one is low,
// a silent voter does not count towards the majority.
func (e *engine) room() error { return e.counted(e.lackOfRoom()) }

// counted returns a refusal for lack of disk space, or nil, after counting it.
func (e *engine) counted(refusal error) error {
	if refusal != nil {
		e.r.metrics.diskRefused.Inc()
	}
	return refusal
}

// lackOfRoom is room without the count.
func (e *engine) lackOfRoom() error {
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
	return refusal
}

// roomForConsumers is room for the small entries of consumers. They pass while this node and a majority of voters
// would still have room for an entry that frees space.
func (e *engine) roomForConsumers() error {
	err := e.lackOfRoom()
	if err == nil || e.r.reserve.IsSpent() {
		return e.counted(err)
	}
	voters, able := votersOf(e.peers()), 0
	for _, id := range voters {
		if p := e.voters.of(id); id == e.r.cfg.ID || !p.spent && time.Since(p.last) < e.silence() {
			able++
		}
	}
	if able > len(voters)/2 {
		return nil
	}
	return e.counted(err)
}

// silence returns how long a voter may be silent before the state of its disk counts as unknown.
func (e *engine) silence() time.Duration { return max(2*time.Second, 4*e.r.cfg.Heartbeat) }
