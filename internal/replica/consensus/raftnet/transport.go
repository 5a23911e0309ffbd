// Package raftnet connects the Raft of one node with that of the others. Its Transport speaks the protocol of
// hashicorp/raft's transport, and works around open bugs of the library (I5 to I9, I11, I15 in replica's DESIGN.md).
//
// It also does more than the library's: a leader sends entries while it stores them (push.go) and keeps two
// requests in flight to a follower that is far behind (stream.go), and the responses of followers carry remarks
// (remarks.go).
package raftnet

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// rpcTimeout bounds one RPC's I/O, except on slowLinks.
	rpcTimeout = 2 * time.Second
	// maxPool is how many idle connections to a peer are kept: heartbeat,
	// replication, votes.
	maxPool = 3
	// maxAppendBytes is the size at which an outgoing AppendEntries is cut.
	maxAppendBytes = 4 << 20
	// entryOverhead is roughly how many bytes an entry takes on the wire besides its data.
	entryOverhead = 128
	// maxPeers bounds the peers that one node talks to, and the peers from which it has inbound connections
	// at a time.
	maxPeers = 64
	// maxInbound bounds the inbound connections of one peer, which needs about six. While Raft takes no requests, each
	// connection that the peer has abandoned keeps one request in memory.
	maxInbound = 16
)

// Transport is the raft.Transport of one run of Raft. It makes calls with the library's NetworkTransport, and serves
// its peers' calls itself (inbound.go).
type Transport struct {
	opt  Options
	push *pusher // nil without Options.Commit
	slow slowLinks

	isReceiving atomic.Bool // a large checkpoint is arriving

	out  *raft.NetworkTransport
	rpcs chan raft.RPC // unbuffered: a sender waits until Raft takes its RPC

	ctx    context.Context //nolint:containedctx // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // inbound connections, requests of the pusher

	mu     sync.Mutex
	conns  map[*trackedConn]bool // open ones, both directions; guarded by mu
	closed bool                  // guarded by mu; once true nothing is added

	admitted uint64      // counts the inbound connections; guarded by mu
	arrived  wait.Signal // fired for each of them; guarded by mu
}

var (
	_ raft.Transport   = (*Transport)(nil)
	_ raft.WithPreVote = (*Transport)(nil)
	_ raft.WithClose   = (*Transport)(nil)
)

var errTransportClosed = errors.New("raft transport is closed")

// New returns a transport that takes connections and makes them. Close ends it.
func New(opt Options) *Transport {
	t := &Transport{opt: opt}
	if opt.Commit != nil {
		t.push = &pusher{t: t, followers: map[string]*follower{}, commit: opt.Commit, freshFor: opt.AnswerTTL, jobs: make(chan func())}
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.rpcs = make(chan raft.RPC)
	t.conns = make(map[*trackedConn]bool)
	t.out = raft.NewNetworkTransportWithConfig(t.netConfig())
	return t
}

// Context returns a context that ends with the transport.
func (t *Transport) Context() context.Context { return t.ctx }

func (t *Transport) netConfig() *raft.NetworkTransportConfig {
	return &raft.NetworkTransportConfig{
		Logger: t.opt.Logger, Stream: &outbound{t: t}, MaxPool: maxPool, MaxRPCsInFlight: 1, Timeout: rpcTimeout,
	}
}

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.rpcs }

// LocalAddr implements raft.Transport: the address of a node is its id.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.opt.ID) }

// EncodePeer implements raft.Transport. Raft persists votes in this form.
func (t *Transport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler installs nothing: with a handler, heartbeats would change term and state concurrently with the
// main loop (hashicorp/raft #695). NewRaft calls it after restoring and before starting anything, so it calls
// Options.Restored.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.opt.Restored()
}

// AppendEntriesPipeline implements raft.Transport. It refuses, since a pipeline can wedge a follower.
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries implements raft.Transport. It may shorten req, because with one RPC in flight Raft reads back
// the same struct that it passed.
func (t *Transport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.completeEntries(req); err != nil {
		return err
	}
	if t.opt.OnSend != nil {
		t.opt.OnSend(req)
	}
	var f *follower
	if t.push != nil && len(req.Entries) > 0 {
		var done bool
		f, done = t.push.take(string(id), req, resp)
		if done {
			t.raiseFrontier(string(id), req)
			return nil // does not count for reads: the response may be older than a read
		}
	}
	started, err := t.deliver(f, id, addr, req, resp)
	accepted := err == nil && isAccepted(req, resp)
	if f != nil {
		t.push.responded(f, req, accepted)
	}
	if accepted {
		t.opt.Answers.acknowledged(string(id), req.Term, started)
		t.raiseFrontier(string(id), req)
	}
	return err
}

// isAccepted reports whether the peer accepted req in the term of req.
func isAccepted(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) bool {
	return resp.Success && resp.Term == req.Term
}

// deliver sends req, or its first entries, through the stream of f or in an ordinary request. f may be nil.
// It returns the result of Answers.started for the request that resp responds to.
func (t *Transport) deliver(f *follower, id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (started uint64, err error) {
	if f != nil {
		if started, ok := t.catchUp(f, req, resp); ok {
			return started, nil
		}
	}
	passed := len(req.Entries)
	shorten(req, t.maxBytes())
	sent := len(req.Entries)
	// The round is read before the request goes out, or an older request could confirm a newer read (I16).
	started = t.opt.Answers.started()
	err = t.appendEntries(id, addr, req, resp)
	if f != nil {
		f.isBehind = err == nil && resp.Success && sent < passed && len(req.Entries) == sent
	}
	return started, err
}

// raiseFrontier records how far a peer has this leader's log, before the library counts the peer. It is not
// called for entries that this node is still storing: if the node dies, those may be on no disk, and no
// election may wait for them.
func (t *Transport) raiseFrontier(id string, req *raft.AppendEntriesRequest) {
	if t.opt.Votes != nil && !IsHeartbeat(req) {
		t.opt.Votes.Frontiers.Raise(id, newestOf(req))
	}
}

func (t *Transport) appendEntries(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	call := func() error { return t.appendOnce(id, addr, req, resp) }
	if IsHeartbeat(req) {
		if t.opt.Votes != nil {
			// No response raises the leader's own frontier. Without it, no peer could tell a restored leader what it has lost.
			t.opt.Votes.Frontiers.Raise(t.opt.ID, t.opt.Votes.Newest())
			*heartbeatFrontiers(req) = t.opt.Votes.Frontiers.Wire()
		}
		return t.retryOnClosedConn(call)
	}
	err := t.retryWhileReplicating(id, req.Term, isUnreachable, call)
	if IsRefusal(err) {
		return t.retryWithoutRecords(req, call)
	}
	return err
}

// appendOnce sends one AppendEntries, and notes whether the peer responds.
func (t *Transport) appendOnce(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	err := t.out.AppendEntries(id, addr, req, resp)
	t.reportResponse(string(id), req, resp, err)
	return err
}

// reportResponse passes the outcome of an AppendEntries to the node and the pusher.
func (t *Transport) reportResponse(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error) {
	if t.opt.Answered != nil {
		t.opt.Answered(id, req, resp, err)
	}
	if t.push != nil {
		t.push.noteContact(id, err == nil, err == nil && ReadRemarks(resp.Addr).HasReaders)
	}
}

// shorten cuts req to the entries that fit into the byte limit. It always keeps the first entry.
func shorten(req *raft.AppendEntriesRequest, limit int) {
	req.Entries = req.Entries[:countFitting(req.Entries, limit)]
}

// countFitting returns how many of the first entries fit into limit bytes. The first one always fits.
func countFitting(entries []*raft.Log, limit int) int {
	size := 0
	for i, e := range entries {
		size += len(e.Data) + entryOverhead
		if i > 0 && size > limit {
			return i
		}
	}
	return len(entries)
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.opt.Votes != nil {
		// Raft has already voted for this node, so only withholding the requests keeps an outdated log from winning.
		if err := t.opt.Votes.CheckCandidacy(); err != nil {
			return err
		}
		withFrontiers := *req // copy it, since Raft shares one request among all voters
		*voteFrontiers(&withFrontiers) = t.opt.Votes.Frontiers.Wire()
		req = &withFrontiers
	}
	return t.retryOnClosedConn(func() error { return t.out.RequestVote(id, addr, req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.isCandidacyDelayed() {
		return errCandidacyDelayed
	}
	if err := t.opt.Votes.CheckCandidacy(); err != nil {
		return err
	}
	err := t.retryOnClosedConn(func() error { return t.out.RequestPreVote(id, addr, req, resp) })
	if err == nil && resp.Granted && !t.opt.Votes.IsFree(req.Term) {
		// This node may have voted in req.Term before it started, so turn the grant into a refusal with a free term.
		// Raft adopts the term of the refusal, and becomes a candidate in the term after it.
		resp.Granted = false
		resp.Term = t.opt.Votes.FreeTerm()
	}
	return err
}

func (t *Transport) isCandidacyDelayed() bool {
	return t.opt.IsCandidacyDelayed != nil && t.opt.IsCandidacyDelayed()
}

// TimeoutNow implements raft.Transport.
func (t *Transport) TimeoutNow(id raft.ServerID, addr raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.retryOnClosedConn(func() error { return t.out.TimeoutNow(id, addr, req, resp) })
}

// retryOnClosedConn repeats an RPC that failed on a pooled connection that the peer had closed, as happens after the
// peer restarts. Otherwise the first vote request to that peer would fail, and the election with it. All
// these RPCs are safe to receive twice.
func (t *Transport) retryOnClosedConn(call func() error) error {
	var err error
	for range maxPool + 1 {
		if err = unwrapCodecError(call()); err == nil || !isClosedConn(err) || t.ctx.Err() != nil {
			return err
		}
	}
	return err
}

// unwrapCodecError unwraps an error of the MessagePack codec, which hides its cause from errors.Is. It returns any
// other error unchanged.
func unwrapCodecError(err error) error {
	for {
		coded, ok := err.(interface{ Cause() error })
		if !ok || coded.Cause() == nil {
			return err
		}
		err = coded.Cause()
	}
}

func isClosedConn(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
}

// Close implements raft.WithClose. It closes every connection and waits for the goroutines that serve them.
// Calling it again is harmless.
func (t *Transport) Close() error {
	t.mu.Lock()
	first := !t.closed
	t.closed = true
	conns := t.conns
	t.conns = nil
	t.mu.Unlock()
	if !first {
		t.wg.Wait()
		return nil
	}
	err := t.out.Close()
	t.cancel()
	for c := range conns {
		_ = c.Conn.Close() // the goroutine that reads from c gets an error, and ends
	}
	t.wg.Wait()
	return err
}

// begin adds to the group that Close waits for. It returns false if Close has begun.
func (t *Transport) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.wg.Add(1)
	return true
}

// trackedConn is a connection the transport closes when it closes.
type trackedConn struct {
	net.Conn
	peer    string        // id of the peer, for an inbound connection; guarded by Transport.mu
	number  uint64        // its sequence number among the inbound connections; guarded by Transport.mu
	evicted chan struct{} // closed when the connection is evicted for a newer one
	once    sync.Once
	release func()
}

// Close closes the connection and forgets it.
func (c *trackedConn) Close() error {
	c.once.Do(c.release)
	return c.Conn.Close()
}

// track registers an open connection. If counted is true, Transport.Close waits until the goroutine that serves the
// connection has closed it.
func (t *Transport) track(conn net.Conn, counted bool) (*trackedConn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, errTransportClosed
	}
	c := &trackedConn{Conn: conn, evicted: make(chan struct{})}
	c.release = func() {
		t.mu.Lock()
		delete(t.conns, c)
		t.mu.Unlock()
		if counted {
			t.wg.Done()
		}
	}
	t.conns[c] = true
	if counted {
		t.wg.Add(1)
	}
	return c, nil
}

// errCandidacyDelayed stops this node from standing for election while its candidacy is delayed.
var errCandidacyDelayed = errors.New("this node found corruption in its log, and delays its candidacy so that another node can lead")

// outbound is the raft.StreamLayer that only dials.
type outbound struct{ t *Transport }

// Dial opens a connection to the node with that id and sends the preface.
func (o *outbound) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	t := o.t
	if t.ctx.Err() != nil { // a Raft whose write hangs goes on sending heartbeats
		return nil, errTransportClosed
	}
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	conn, err := t.connect(ctx, preface{Cluster: t.opt.Cluster, From: t.opt.ID, To: string(addr)})
	if err != nil {
		return nil, err
	}
	return &timedConn{Conn: conn, t: t, peer: string(addr)}, nil
}

// connect dials a peer and sends the preface.
func (t *Transport) connect(ctx context.Context, p preface) (net.Conn, error) {
	conn, err := t.opt.Dial(ctx, p.To)
	if err != nil {
		return nil, &dialError{to: p.To, err: err}
	}
	tracked, err := t.track(conn, false)
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	if err := sendPreface(tracked, p); err != nil {
		return nil, errors.Join(err, tracked.Close())
	}
	return tracked, nil
}

// Accept implements net.Listener. It blocks until the transport closes, and accepts no connection.
func (o *outbound) Accept() (net.Conn, error) {
	<-o.t.ctx.Done()
	return nil, errTransportClosed
}

// Close implements net.Listener.
func (o *outbound) Close() error { return nil }

// Addr implements net.Listener.
func (o *outbound) Addr() net.Addr { return nodeAddr(o.t.opt.ID) }

// nodeAddr is a node id as a net.Addr.
type nodeAddr string

func (nodeAddr) Network() string  { return "logd-raft" }
func (a nodeAddr) String() string { return string(a) }

// DialPacks opens a connection that the peer passes to its Options.ServePacks. Closing the transport closes it.
func (t *Transport) DialPacks(ctx context.Context, id string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, prefaceTimeout)
	defer cancel()
	return t.connect(ctx, preface{Cluster: t.opt.Cluster, From: t.opt.ID, To: id, IsForPacks: true})
}
