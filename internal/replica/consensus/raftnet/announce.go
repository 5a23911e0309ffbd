package raftnet

import (
	"errors"
	"runtime"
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
	// noReadersDelay is the delay for a follower without readers, and for a commit that shows readers nothing.
	noReadersDelay = 10 * time.Millisecond
	// If no entries arrive during the delay of missesUntilEager commits in a row, the next eagerCommits commits are
	// announced at once. The count of eagerCommits starts again whenever the next entries arrive so late that a delay
	// would clearly have been useless.
	missesUntilEager = 2
	eagerCommits     = 16
)

// pace decides when a leader announces a commit to followers with readers. A busy leader waits for the next entry to
// carry the commit index, which saves a request. A quiet leader announces at once, so that readers do not wait.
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
		c.wait = 0
		c.eager--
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
		c.missed++
		if c.missed >= missesUntilEager {
			c.eager = eagerCommits
		}
	}
	c.armed = 0
}

// Committed tells the leader's transport that the commit index has advanced. The argument is the number of records and
// changes that the newly committed entries make visible to readers.
func (t *Transport) Committed(awaited int) {
	if t.push == nil {
		return
	}
	if t.push.committed(awaited) {
		// Let the announcements go before the producers' responses, since a reader is one hop further away.
		runtime.Gosched()
	}
}

// committed announces a new commit, or schedules that. It reports whether it has begun to send an announcement.
func (p *pusher) committed(awaited int) (sends bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pace.committed(awaited)
	for _, f := range p.followers {
		if p.announceSoon(f) {
			sends = true
		}
	}
	return sends
}

// noteContact notes whether a request reached a follower, and whether the follower has readers. A follower that
// restarts forgets the commit index, so the leader sends it again.
func (p *pusher) noteContact(id string, ok, hasReaders bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch f := p.followers[id]; {
	case f == nil:
	case ok:
		f.hasReaders = hasReaders
		p.announceSoon(f)
	default:
		f.knownCommit = 0
	}
}

// needsAnnouncement reports whether a follower has committed entries that it does not know to be committed. It returns
// false while a request to the follower is outstanding, since the leader checks again after the response. The caller
// holds mu.
func (p *pusher) needsAnnouncement(f *follower) bool {
	return f.inFlight == nil && !f.isAnnouncing && f.knownCommit < min(p.commit(), f.end)
}

// announceSoon tells a follower the commit index when the pace allows, if the follower needs that. It reports whether
// it has begun to send it. The caller holds mu.
func (p *pusher) announceSoon(f *follower) (sends bool) {
	if !p.needsAnnouncement(f) {
		return false
	}
	wait := noReadersDelay
	if f.hasReaders {
		wait = p.pace.wait
	}
	switch c := &p.pace; {
	case wait == 0:
		return p.announce(f)
	case c.timer == nil:
		c.armed = wait
		c.timer = time.AfterFunc(wait, p.announceDue)
	case c.armed == 0 || wait < c.armed:
		c.armed = wait
		c.timer.Reset(wait)
	}
	return false
}

// announceDue runs when the pace's timer expires. After a short wait, followers without readers go on waiting.
func (p *pusher) announceDue() {
	p.mu.Lock()
	defer p.mu.Unlock()
	isDueForAll := p.pace.armed == noReadersDelay
	p.pace.expired()
	for _, f := range p.followers {
		if !isDueForAll && !f.hasReaders {
			p.announceSoon(f)
		} else if p.needsAnnouncement(f) {
			p.announce(f)
		}
	}
}

// announce begins to send a follower the commit index. It returns false if the transport is closed. Entries that come
// meanwhile do not wait for the response. The caller holds mu.
func (p *pusher) announce(f *follower) bool {
	if !p.t.begin() {
		return false
	}
	f.isAnnouncing = true
	req := p.request(f, nil)
	p.start(func() { p.sendCommit(f, req) })
	return true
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
		// The follower no longer confirms f.end, so pusher.take must not report these entries as stored.
		f.end = 0
	default:
		// The follower commits no further than the request verifies (I6), so it needs the rest announced later.
		f.knownCommit = max(f.knownCommit, min(req.PrevLogEntry, req.LeaderCommitIndex))
		p.announceSoon(f)
	}
}
