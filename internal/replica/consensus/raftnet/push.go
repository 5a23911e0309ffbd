package raftnet

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pusher sends entries and commits to followers earlier than the library would.
//
// Entries: the library sends an entry only after the leader has stored it, so a commit takes two consecutive
// syncs. Raft allows sending it earlier (Ongaro's thesis, 10.2.1), because a leader counts itself for an
// entry only when its own disk has it. The pusher sends an AppendEntries like the library's. When the library
// then sends the same entries, the follower has responded already, or is about to, and the library gets that
// response without another request. So only the library counts which nodes have an entry.
//
// The commit index: followers learn it with the next entry. If none follows a commit, an
// AppendEntries without entries tells them (announce.go).
type pusher struct {
	t        *Transport
	commit   func() uint64 // Raft's commit index
	freshFor time.Duration // how long a response counts as a sign of life
	jobs     chan func()   // unbuffered: idle workers receive from it

	// offered is the last entry that followers may have been sent and that is not in this
	// node's log yet; 0: none. See Replica.Entries.
	offered atomic.Uint64

	mu        sync.Mutex
	storing   []*raft.Log          // the entries that this node is storing, all commands of one term; guarded by mu
	followers map[string]*follower // by id; guarded by mu
	pace      pace                 // guarded by mu
}

// follower is this leader's knowledge of a follower in one term. pusher.mu guards all but catchUpState.
type follower struct {
	id           string
	term         uint64
	header       raft.RPCHeader // the header of the library's requests
	end          uint64         // the follower has this leader's log up to there; 0: nothing is known
	endTerm      uint64         // the term of that entry
	knownCommit  uint64         // the follower knows that entries up to there are committed
	confirmedAt  time.Time      // when the follower last confirmed how much of the log it has
	inFlight     chan struct{}  // closed when the call with entries that is in progress ends; nil if there is none
	isAnnouncing bool           // an AppendEntries without entries is outstanding
	hasReaders   bool           // its latest response said that clients read from it

	catchUpState
}

// Store calls put, which stores logs on this node, and sends logs to the followers meanwhile.
func (t *Transport) Store(logs []*raft.Log, put func([]*raft.Log) error) error {
	p := t.push
	defer p.end()
	if p.begin(logs) {
		// Let the sending goroutines run first, since the followers need longer than the local write. Otherwise they
		// would wait until another thread steals them from this thread, which blocks in the sync.
		runtime.Gosched()
	}
	err := put(logs) // after a fatal fault it does not return, and p.offered stays set
	p.offered.Store(0)
	return err
}

// Offered returns the last entry that followers may have been sent and that is not in this node's log
// yet, 0 if there is none.
func (t *Transport) Offered() uint64 {
	if t.push == nil {
		return 0
	}
	return t.push.offered.Load()
}

// begin sends logs, which this node begins to store, to every follower that has all entries
// before them. It reports whether there is such a follower.
func (p *pusher) begin(logs []*raft.Log) (sends bool) {
	// This comes before any send. A repairing follower cuts off entries that its leader claims to lack (I28).
	p.offered.Store(logs[len(logs)-1].Index)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.storing = logs
	p.pace.cancelWait()
	// Go runs the goroutine first that was started last, so followers with readers get the entries first.
	for _, hasReaders := range [...]bool{false, true} {
		for _, f := range p.followers {
			if f.hasReaders != hasReaders {
				continue
			}
			if p.offer(f) {
				sends = true
			}
		}
	}
	return sends
}

func (p *pusher) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.storing = nil
}

// offer sends a follower the entries that are being stored, if the follower has all earlier entries. It reports
// whether it sends them. If a request with entries to the follower is outstanding, offer does nothing, and
// pusher.responded calls it again later. The caller holds mu.
func (p *pusher) offer(f *follower) bool {
	if len(p.storing) == 0 || f.term != p.storing[0].Term {
		// What the follower confirmed in another term says nothing about its log now.
		return false
	}
	first := p.storing[0].Index
	last := p.storing[len(p.storing)-1].Index
	if f.inFlight != nil || f.end+1 < first || f.end >= last {
		return false
	}
	if !p.t.begin() {
		return false
	}
	f.inFlight = make(chan struct{})
	req := p.request(f, p.storing[f.end+1-first:])
	p.start(func() { p.send(f, req) })
	return true
}

// start runs job on an idle worker, or else on a new one. Workers stay until the transport closes, because a new
// goroutine has to grow its stack while the commit waits. The caller has called Transport.begin for job.
func (p *pusher) start(job func()) {
	select {
	case p.jobs <- job:
	default:
		p.t.wg.Add(1)
		go p.work(job)
	}
}

// work runs job, and then the later jobs that it receives.
func (p *pusher) work(job func()) {
	defer p.t.wg.Done()
	for {
		job()
		select {
		case job = <-p.jobs:
		case <-p.t.ctx.Done():
			return
		}
	}
}

// request returns an AppendEntries for a follower that has all entries before these. The caller holds mu.
func (p *pusher) request(f *follower, entries []*raft.Log) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{
		RPCHeader: f.header, Term: f.term,
		PrevLogEntry: f.end, PrevLogTerm: f.endTerm, Entries: entries, LeaderCommitIndex: p.commit(),
	}
}

var errNotReplicated = errors.New("this node does not replicate to that peer any more")

// sendOnce makes one request, without the library's retries: if it fails, the library's own request
// follows.
func (p *pusher) sendOnce(id string, req *raft.AppendEntriesRequest) (resp raft.AppendEntriesResponse, err error) {
	t := p.t
	if t.opt.OnSend != nil {
		t.opt.OnSend(req)
	}
	shorten(req, t.maxBytes())
	// The round is read before the request goes out, or an older request could confirm a newer read (I16).
	started := t.opt.Answers.started()
	if !t.opt.HasToReplicate(id, req.Term) { // a peer that was removed has had its last request
		return resp, errNotReplicated
	}
	err = t.retryOnClosedConn(func() error { return t.appendOnce(raft.ServerID(id), raft.ServerAddress(id), req, &resp) })
	if err == nil && isAccepted(req, &resp) {
		t.opt.Answers.acknowledged(id, req.Term, started)
	}
	return resp, err
}

// send sends a follower entries that this node is storing.
func (p *pusher) send(f *follower, req *raft.AppendEntriesRequest) {
	defer p.t.wg.Done()
	resp, err := p.sendOnce(f.id, req)
	p.responded(f, req, err == nil && isAccepted(req, &resp))
}

// take is called before the library sends a request with entries. It waits for any outstanding request to
// that follower.
//
// If the follower has already confirmed the first of the entries, take cuts the request to the entries that the
// follower has, fills in resp, and returns done == true. Otherwise the caller must send the request, and then call
// pusher.responded with f unless f is nil.
func (p *pusher) take(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (f *follower, done bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		f := p.followers[id]
		if f == nil || f.term < req.Term {
			// Nothing carries over from an earlier term, since another leader may have replaced the follower's entries.
			f = &follower{id: id, term: req.Term, header: req.RPCHeader}
			p.followers[id] = f
		}
		switch {
		case f.term > req.Term:
			return nil, false // the library has not noticed that this term is over
		case f.end > req.PrevLogEntry && time.Since(f.confirmedAt) < p.freshFor:
			// Raft counts the follower for every entry that is left in req. It also takes the response for a sign of life, so an
			// old one would keep a partitioned leader in office.
			req.Entries = req.Entries[:min(f.end-req.PrevLogEntry, uint64(len(req.Entries)))]
			*resp = raft.AppendEntriesResponse{Term: req.Term, LastLog: f.end, Success: true}
			return f, true
		case f.inFlight == nil:
			f.inFlight = make(chan struct{})
			end := f.end
			if end <= req.PrevLogEntry {
				return f, false
			}
			p.mu.Unlock()
			confirmed := p.reconfirm(f, end, req, resp)
			p.mu.Lock()
			if confirmed {
				return f, true
			}
			continue
		}
		inFlight := f.inFlight
		p.mu.Unlock()
		select {
		case <-inFlight:
		case <-p.t.ctx.Done():
		}
		p.mu.Lock()
		if p.t.ctx.Err() != nil {
			return nil, false
		}
	}
}

// reconfirm asks a follower to confirm that it has the entries up to the given index. Its earlier response is too old to
// count as a sign of life, but the entries need not be sent again.
func (p *pusher) reconfirm(f *follower, end uint64, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	n := min(end-req.PrevLogEntry, uint64(len(req.Entries)))
	last := req.Entries[n-1]
	probe := *req
	probe.PrevLogEntry = last.Index
	probe.PrevLogTerm = last.Term
	probe.Entries = nil
	got, err := p.sendOnce(f.id, &probe)
	confirmed := err == nil && isAccepted(req, &got)
	p.responded(f, &probe, confirmed)
	if confirmed {
		req.Entries = req.Entries[:n]
		*resp = got
	}
	return confirmed
}

// responded records whether a follower has accepted the entries of req, and offers it the entries that are
// being stored by now.
func (p *pusher) responded(f *follower, req *raft.AppendEntriesRequest, accepted bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// After a failure nothing is known. If f.end stayed, take could count the follower for entries that it lacks.
	f.end = 0
	if accepted {
		newest := newestOf(req)
		f.end = newest.Index
		f.endTerm = newest.Term
		f.confirmedAt = time.Now()
		f.knownCommit = max(f.knownCommit, min(f.end, req.LeaderCommitIndex))
	}
	close(f.inFlight)
	f.inFlight = nil
	p.offer(f)
	p.announceSoon(f)
}
