package raftnet

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// streamPause is how long a follower gets only ordinary requests after its stream has failed.
const streamPause = 30 * time.Second

// stream is the connection on which a leader catches up a follower that is far behind.
//
// The library sends a request only after the previous one has its response, so network and disk would wait for each other.
// But it passes more entries than fit into one request. The stream sends the next of those entries ahead in a second
// request, which the follower decodes while it stores the first. The library's next call begins with these entries,
// and gets the follower's response to them. The stream waits at most rpcTimeout for that call, which is as long as the
// network may delay any response.
//
// The stream has no retries. After any failure it closes, and the entries travel in an ordinary request.
type stream struct {
	wire  *wire
	ahead sentRequest // the request that has no response yet
	idle  *time.Timer // closes the connection if the library does not call again; nil before the first response
}

// sentRequest describes an AppendEntries. It need not keep the entries, since within a term their indexes identify
// them.
type sentRequest struct {
	prev    uint64
	entries int
	commit  uint64
	started uint64 // see Answers.started
}

// catchUpState decides whether a follower gets a stream. Only the goroutine that has set follower.inFlight uses it.
type catchUpState struct {
	isBehind    bool      // the follower accepted the last request, an ordinary one that could not carry all entries
	pausedUntil time.Time // no stream begins before this time
	stream      *stream   // has sent the next entries; nil if there is none
}

// isLarge reports whether the entries of req take long enough to store that a follower should meanwhile read
// another request.
func (t *Transport) isLarge(req *raft.AppendEntriesRequest) bool {
	size := 0
	for _, e := range req.Entries {
		if e != nil {
			size += len(e.Data) + entryOverhead
		}
	}
	return size > t.maxBytes()/64
}

// canFillRequest reports whether there are more entries than fit into one request. A stream sends only full requests,
// because each costs the follower a sync.
func (t *Transport) canFillRequest(entries []*raft.Log) bool {
	return countFitting(entries, t.maxBytes()) < len(entries)
}

// catchUp sends the first entries of req through the follower's stream. If the follower accepts them, catchUp
// cuts req to these entries, sets resp, and returns ok with the result of Answers.started for their request.
// Otherwise it changes neither req nor resp.
func (t *Transport) catchUp(f *follower, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (started uint64, ok bool) {
	s, err := t.streamFor(f, req)
	if s == nil {
		if err != nil {
			t.endStream(f, err)
		}
		return 0, false
	}
	pending := s.ahead
	first := *req
	rest := *req
	// The response covers only the entries that were sent ahead, and Raft counts all that stay in req (I9).
	first.Entries = req.Entries[:pending.entries]
	first.LeaderCommitIndex = pending.commit
	last := newestOf(&first)
	rest.PrevLogEntry = last.Index
	rest.PrevLogTerm = last.Term
	rest.Entries = req.Entries[pending.entries:]

	hasMore := t.canFillRequest(rest.Entries)
	if hasMore {
		err = t.sendAhead(s, rest)
	}
	var got raft.AppendEntriesResponse
	if err == nil {
		got, err = s.wire.readResponse()
	}
	if err == nil && !isAccepted(req, &got) {
		err = errNotAccepted
	}
	if err == nil && hasMore {
		s.idle = time.AfterFunc(rpcTimeout, s.close)
	} else {
		t.endStream(f, err)
	}
	if err != nil {
		return 0, false
	}
	*req, *resp = first, got
	t.reportResponse(f.id, req, resp, nil)
	return pending.started, true
}

var errNotAccepted = errors.New("the follower did not accept the entries")

// streamFor returns the follower's stream, which has sent the first entries of req. It returns nil if req
// should travel as an ordinary request.
func (t *Transport) streamFor(f *follower, req *raft.AppendEntriesRequest) (*stream, error) {
	if s := f.stream; s != nil {
		isOpen := s.idle.Stop()
		// If Raft asks for other entries than were sent ahead, the pending response would confirm the wrong ones.
		if isOpen && s.ahead.prev == req.PrevLogEntry && s.ahead.entries <= len(req.Entries) {
			return s, nil
		}
		return nil, errNotContinued
	}
	// A stream has fixed timeouts, which a slow link would miss.
	mayStream := f.isBehind && !time.Now().Before(f.pausedUntil) && t.slow.extra(f.id) == 0
	if !mayStream || !t.canFillRequest(req.Entries[countFitting(req.Entries, t.maxBytes()):]) {
		return nil, nil
	}
	conn, err := (&outbound{t: t}).Dial(raft.ServerAddress(f.id), rpcTimeout)
	if err != nil {
		return nil, err
	}
	f.stream = &stream{wire: newWire(conn, entrySettings)}
	if err := t.sendAhead(f.stream, *req); err != nil {
		return nil, err
	}
	return f.stream, nil
}

var errNotContinued = errors.New("raft did not ask for the next entries in time")

// sendAhead sends as many entries of req as fit into a request, and does not wait for the response.
func (t *Transport) sendAhead(s *stream, req raft.AppendEntriesRequest) error {
	shorten(&req, t.maxBytes())
	s.ahead = sentRequest{prev: req.PrevLogEntry, entries: len(req.Entries), commit: req.LeaderCommitIndex, started: t.opt.Answers.started()}
	return s.wire.writeEntries(&req)
}

// endStream closes the follower's stream, if it has one. If cause is not nil, the follower gets no new stream for
// streamPause.
func (t *Transport) endStream(f *follower, cause error) {
	if f.stream != nil {
		f.stream.close()
	}
	f.catchUpState = catchUpState{}
	if cause != nil {
		f.pausedUntil = time.Now().Add(streamPause)
		t.opt.Logger.Debug("a follower catches up with one request at a time", "peer", f.id, "for", streamPause, "err", cause)
	}
}

// close closes the connection. Calling it again is harmless.
func (s *stream) close() { _ = s.wire.conn.Close() } // the follower stores or drops the request that was sent ahead
