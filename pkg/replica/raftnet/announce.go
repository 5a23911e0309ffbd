package raftnet

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// announceDelay is how long the leader delays the announcement of a commit, in case new entries carry the commit
	// index to the followers anyway. An idle Go process has no shorter timer.
	announceDelay = time.Millisecond
	// largeCommitDelay is the delay for a commit of at least largeCommitRecords records. Their producers take longer to
	// send again, and a shorter delay would slow them down without bringing the records to readers sooner.
	largeCommitDelay   = 6 * time.Millisecond
	largeCommitRecords = 8
	// noReadersDelay is the delay for a commit that no reader on a follower waits for.
	noReadersDelay = 10 * time.Millisecond
	// If no entries arrive during the delay of missesUntilEager commits in a row, the next eagerCommits commits are
	// announced at once. The count of eagerCommits starts again whenever the next entries arrive so late that a delay
	// would clearly have been useless.
	missesUntilEager = 2
	eagerCommits     = 16
	// readersTTLFactor is how long a follower's report that it has readers stays valid, in multiples of Options.AnswerTTL.
	// That time spans several heartbeats.
	readersTTLFactor = 10
)

// pace decides when a leader announces a commit. A busy leader waits for the next entry to carry the commit
// index, which saves a request. A quiet leader announces at once, so that readers do not wait.
type pace struct {
	timer   *time.Timer
	wait    time.Duration // for the newest commit
	armed   time.Duration // the wait that the timer was set to; 0: it is not running
	missed  int           // commits in a row during whose wait no entries came
	eager   int           // commits that will not wait
	quietAt time.Time     // if the next entries come after this time, skipping the last wait was right; zero: it was not skipped
}

// committed sets the wait for a new commit. awaited is the number of its records and changes that readers
// wait for.
func (c *pace) committed(awaited int) {
	switch {
	case awaited == 0:
		c.wait = noReadersDelay
		return
	case awaited >= largeCommitRecords:
		c.wait = largeCommitDelay
	default:
		c.wait = announceDelay
	}
	if c.eager > 0 {
		c.quietAt = time.Now().Add(2 * c.wait) // twice, since the announcement itself delays the producers
		c.wait, c.eager = 0, c.eager-1
	}
}

// isAwaited reports whether the timer runs for a commit that readers await.
func (c *pace) isAwaited() bool { return c.armed > 0 && c.armed < noReadersDelay }

// cancelWait ends the wait, since entries go out with the commit index.
func (c *pace) cancelWait() {
	if !c.quietAt.IsZero() && time.Now().After(c.quietAt) {
		c.eager = eagerCommits
	}
	c.quietAt = time.Time{}
	if c.isAwaited() {
		c.missed = 0
	}
	if c.armed > 0 {
		c.armed = 0
		c.timer.Stop()
	}
}

// expired counts a wait in which no entries came.
func (c *pace) expired() {
	if c.isAwaited() {
		if c.missed++; c.missed >= missesUntilEager {
			c.eager = eagerCommits
		}
	}
	c.armed = 0
}

// Committed tells the leader's transport that the commit index has advanced. The argument is the number of records and
// changes that the newly committed entries make visible to readers.
func (t *Transport) Committed(awaited int) {
	if p := t.push; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !time.Now().Before(p.hasReadersUntil) {
			awaited = 0
		}
		p.pace.committed(awaited)
		p.announceSoon()
	}
}

// noteContact notes whether a request reached a follower, and whether the follower has readers. A follower that
// restarts forgets the commit index, so the leader sends it again.
func (p *pusher) noteContact(id string, ok, hasReaders bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if hasReaders {
		p.hasReadersUntil = time.Now().Add(readersTTLFactor * p.freshFor)
	}
	f := p.followers[id]
	switch {
	case f == nil:
	case !ok:
		f.knownCommit = 0
	case f.inFlight == nil && !f.isAnnouncing && p.isCommitUnknownTo(f):
		p.announceSoon()
	}
}

// isCommitUnknownTo reports whether a follower has committed entries that it does not know to be committed. The caller
// holds mu.
func (p *pusher) isCommitUnknownTo(f *follower) bool { return f.knownCommit < min(p.commit(), f.end) }

// announceSoon schedules announce for when the pace allows. The caller holds mu.
func (p *pusher) announceSoon() {
	switch c := &p.pace; {
	case c.wait == 0:
		p.announce()
	case c.timer == nil:
		c.armed, c.timer = c.wait, time.AfterFunc(c.wait, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			c.expired()
			p.announce()
		})
	case c.armed == 0 || c.wait < c.armed:
		c.armed = c.wait
		c.timer.Reset(c.wait)
	}
}

// announce sends the commit index to followers that do not know it and are not being sent
// entries. Entries that come meanwhile do not wait for the answer. The caller holds mu.
func (p *pusher) announce() {
	for _, f := range p.followers {
		if f.inFlight == nil && !f.isAnnouncing && p.isCommitUnknownTo(f) && p.t.begin() {
			f.isAnnouncing = true
			req := p.request(f, nil)
			p.start(func() { p.sendCommit(f, req) })
		}
	}
}

// sendCommit sends a follower the commit index.
func (p *pusher) sendCommit(f *follower, req *raft.AppendEntriesRequest) {
	defer p.t.wg.Done()
	resp, err := p.sendOnce(f.id, req)
	p.mu.Lock()
	defer p.mu.Unlock()
	f.isAnnouncing = false
	switch {
	case errors.Is(err, errNotReplicated):
		f.end = 0
	case err != nil: // sent again when a heartbeat reaches the follower
	case !isAccepted(req, &resp):
		f.end = 0
	default:
		f.knownCommit = max(f.knownCommit, min(req.PrevLogEntry, req.LeaderCommitIndex))
		if f.inFlight == nil && p.isCommitUnknownTo(f) {
			p.announceSoon()
		}
	}
}
