// Package followers holds what a leader knows of its followers from their answers: their logs, their disks and
// their connections. From that it decides whether the cluster has room for more entries (disks.go), and which voter
// should lead next (successors.go). Not promised to importers outside this repository.
package followers

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

// Table holds the last report of each follower. Its methods take the ids of all voters, the leader included.
type Table struct {
	leader    string
	silence   time.Duration // a report counts for this long
	transfers chan Transfer // capacity 1
	anyLow    atomic.Bool   // some report is low; every produce reads it

	mu       sync.Mutex
	reports  map[string]report // by id; guarded by mu
	answered wait.Signal       // fired by each answer; guarded by mu
}

// New returns an empty table for the leader with the given node id. heartbeat is Raft's heartbeat timeout.
func New(leader string, heartbeat time.Duration) *Table {
	return &Table{
		leader: leader, silence: max(2*time.Second, 4*heartbeat),
		transfers: make(chan Transfer, 1), reports: make(map[string]report),
	}
}

// report is what a follower's answers say of it.
type report struct {
	low       bool // its disk is below its reserve
	spent     bool // as reserve.Disk.IsSpent
	log       peerLog
	last      time.Time // when it last answered
	unreached []string  // voters that it cannot connect to
	request   uint64    // number of the last transfer it asked for
}

// Transfer is a request for a transfer of leadership, with the follower that made it.
type Transfer struct {
	By string
	raftnet.TransferRequest
}

// Record notes a follower's answer to an AppendEntries.
func (t *Table) Record(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
	refused := raftnet.IsRefusal(err)
	if err != nil && !refused {
		return
	}
	low := refused || raftnet.IsLow(resp)
	t.mu.Lock()
	defer t.mu.Unlock()
	was := t.reports[id]
	now := report{low: low, spent: was.spent, log: was.log, last: time.Now(), unreached: was.unreached, request: was.request}
	if err == nil {
		now.log = was.log.after(req, resp)
		said := raftnet.ReadRemarks(resp.Addr)
		now.unreached, now.spent = said.Unreached, said.IsSpent
		if asked := said.Transfer; asked != nil && asked.Number != was.request {
			select {
			case t.transfers <- Transfer{id, *asked}:
				now.request = asked.Number
			default: // one is under way; the next answer asks again
			}
		}
	}
	t.reports[id] = now
	t.answered.Fire()
	if was.low == low {
		return
	}
	anyLow := false
	for _, p := range t.reports {
		anyLow = anyLow || p.low
	}
	t.anyLow.Store(anyLow)
}

// peerLog is how much of this leader's log a peer has. Entries, announcements of commits and heartbeats
// travel on different connections, so the leader can get their answers in any order.
type peerLog struct {
	term     uint64
	accepted uint64 // the highest entry that the peer has accepted in term
	length   uint64 // last index of the peer's log; less than p.accepted if the peer lost entries, or its answer came late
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

// of returns the last report of a follower.
func (t *Table) of(id string) report {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reports[id]
}

// isCurrent reports whether r is recent enough to describe its follower.
func (t *Table) isCurrent(r report) bool { return time.Since(r.last) < t.silence }

// NextAnswer returns a channel that the next answer of any follower closes.
func (t *Table) NextAnswer() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.answered.Next()
}

// Transfers returns the transfers of leadership that followers ask for, each once.
func (t *Table) Transfers() <-chan Transfer { return t.transfers }
