package raftnet

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

const (
	leaderID, followerID = "a.00000001", "b.00000002"

	entryBytes = 1000
	perRequest = 4 // entries
	// A request takes this much virtual time on the network, and as much again on the disk.
	requestTime = 100 * time.Millisecond
)

// laggingPair is a leader with a log, and a follower that has none of it.
type laggingPair struct {
	leader, follower *Transport
	log              []*raft.Log
	dials            atomic.Int32
	perCall          int  // how many entries the Raft library passes in one call
	refuses          bool // new connections fail

	mu     sync.Mutex
	stored []*raft.Log // guarded by mu
	// fault may respond to a request in the follower's place. It returns whether it did. Guarded by mu.
	fault func(raft.RPC, *raft.AppendEntriesRequest) bool
}

// slowConn delays the data that it reads.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	time.Sleep(requestTime * time.Duration(n) / (perRequest * entryBytes))
	return n, err
}

// newLaggingPair returns a leader with the given number of entries, and its follower. The accept function receives the
// follower's connections; if it is nil, the follower's Transport does.
func newLaggingPair(t *testing.T, entries int, accept func(net.Conn)) *laggingPair {
	l := &laggingPair{perCall: 4 * perRequest}
	for i := range entries {
		data := make([]byte, entryBytes)
		data[0] = byte(i)
		l.log = append(l.log, &raft.Log{Index: uint64(i + 1), Term: 1, Data: data, AppendedAt: time.Now().UTC()})
	}
	opt := Options{
		ID: followerID, Cluster: transportCluster, Logger: hclog.NewNullLogger(), MaxBytes: perRequest * (entryBytes + entryOverhead),
		Start: func() (uint64, uint64) { return 0, 0 }, Answers: NewAnswers(),
	}
	l.follower = New(opt)
	opt.ID, opt.Commit, opt.AnswerTTL = leaderID, func() uint64 { return 0 }, time.Millisecond
	opt.HasToReplicate = func(string, uint64) bool { return true }
	opt.Dial = func(context.Context, string) (net.Conn, error) {
		l.dials.Add(1)
		if l.refuses {
			return nil, errors.New("refused")
		}
		near, far := net.Pipe()
		if accept != nil {
			accept(far)
		} else {
			l.follower.Accept(slowConn{far}, identity.NameOf(leaderID))
		}
		return near, nil
	}
	l.leader = New(opt)
	var storing sync.WaitGroup
	storing.Go(func() { l.follow(l.follower.Consumer(), requestTime) })
	t.Cleanup(func() {
		require.NoError(t, errors.Join(l.leader.Close(), l.follower.Close()))
		storing.Wait()
	})
	return l
}

// follow responds to requests as a follower's Raft does, until the follower closes. Each takes diskTime.
func (l *laggingPair) follow(rpcs <-chan raft.RPC, diskTime time.Duration) {
	for {
		select {
		case rpc := <-rpcs:
			time.Sleep(diskTime)
			l.store(rpc, rpc.Command.(*raft.AppendEntriesRequest))
		case <-l.follower.ctx.Done():
			return
		}
	}
}

func (l *laggingPair) store(rpc raft.RPC, req *raft.AppendEntriesRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fault != nil && l.fault(rpc, req) {
		return
	}
	follows := req.PrevLogEntry <= uint64(len(l.stored))
	if follows {
		l.stored = append(l.stored, req.Entries[min(len(l.stored)-int(req.PrevLogEntry), len(req.Entries)):]...)
	}
	rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, LastLog: uint64(len(l.stored)), Success: follows}, nil)
}

func (l *laggingPair) storedEntries() []*raft.Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stored
}

// step makes one AppendEntries call as the Raft library does. It returns how many entries the library then believes the
// follower to have.
func (l *laggingPair) step(t *testing.T, counted int) (int, raft.AppendEntriesResponse, error) {
	req := &raft.AppendEntriesRequest{
		RPCHeader: rpcHeader(leaderID), Term: 1, PrevLogEntry: uint64(counted), PrevLogTerm: 1, LeaderCommitIndex: uint64(counted),
		Entries: l.log[counted:min(len(l.log), counted+l.perCall)],
	}
	var resp raft.AppendEntriesResponse
	err := l.leader.AppendEntries(followerID, followerID, req, &resp)
	if err == nil && resp.Success {
		counted += len(req.Entries)
		require.GreaterOrEqual(t, len(l.storedEntries()), counted, "the library counts entries that the follower lacks")
	}
	return counted, resp, err
}

// replicate brings the follower from one number of entries to another.
func (l *laggingPair) replicate(t *testing.T, from, to int) {
	for from < to {
		counted, resp, err := l.step(t, from)
		require.NoError(t, err)
		require.True(t, resp.Success)
		from = counted
	}
	require.Equal(t, to, from)
}

// openConns returns how many connections the leader has.
func (l *laggingPair) openConns() int {
	l.leader.mu.Lock()
	defer l.leader.mu.Unlock()
	return len(l.leader.conns)
}

// I9: the follower's network and disk work at the same time, without requests getting larger.
func TestAFollowerReadsTheNextRequestWhileItStores(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const requests = 20
		l := newLaggingPair(t, requests*perRequest, nil)
		seen := 0
		l.fault = func(_ raft.RPC, req *raft.AppendEntriesRequest) bool {
			if len(req.Entries) == perRequest {
				seen++
			}
			return false
		}
		begun := time.Now()
		l.replicate(t, 0, len(l.log))
		require.Less(t, time.Since(begun), requests*requestTime*13/10, "network and disk must overlap; in sequence they take twice as long")
		require.Equal(t, l.log, l.storedEntries())
		require.Equal(t, requests, seen, "each entry is sent once")
		require.EqualValues(t, 2, l.dials.Load())
		require.Equal(t, 1, l.openConns(), "the stream has ended")
	})
}

// If a request on the stream fails in any way, the transport sends an ordinary request, and the Raft library gets that
// request's outcome.
func TestAFailedStreamFallsBackToAnOrdinaryRequest(t *testing.T) {
	faults := map[string]func(*laggingPair, raft.RPC){
		"an error":  func(_ *laggingPair, rpc raft.RPC) { rpc.Respond(nil, errors.New("no")) },
		"a refusal": func(_ *laggingPair, rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Term: 1}, nil) },
		"a success of another term": func(_ *laggingPair, rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 2, Success: true}, nil)
		},
		"no answer": func(*laggingPair, raft.RPC) {},
		"closed connections": func(l *laggingPair, _ raft.RPC) {
			l.follower.mu.Lock()
			defer l.follower.mu.Unlock()
			for c := range l.follower.conns {
				_ = c.Conn.Close()
			}
		},
	}
	for name, fault := range faults {
		for _, request := range []uint64{1, 2, 4} { // the stream's first, one in the middle, and its last
			t.Run(name, func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					l := newLaggingPair(t, 6*perRequest, nil)
					injected := false
					l.fault = func(rpc raft.RPC, req *raft.AppendEntriesRequest) bool {
						if injected || req.PrevLogEntry != request*perRequest {
							return false
						}
						injected = true
						fault(l, rpc)
						return true
					}
					l.replicate(t, 0, len(l.log))
					require.Equal(t, l.log, l.storedEntries())
					require.True(t, injected)
				})
			})
		}
	}
}

func TestTheLibraryLearnsOfANewerTermDuringAStream(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 6*perRequest, nil)
		l.fault = func(rpc raft.RPC, req *raft.AppendEntriesRequest) bool {
			deposed := req.PrevLogEntry >= 2*perRequest
			if deposed {
				rpc.Respond(&raft.AppendEntriesResponse{Term: 2}, nil)
			}
			return deposed
		}
		l.replicate(t, 0, 2*perRequest)
		counted, resp, err := l.step(t, 2*perRequest)
		require.NoError(t, err)
		require.Equal(t, 2*perRequest, counted)
		require.EqualValues(t, 2, resp.Term)
	})
}

// A response on the stream counts only for the entries of its own request, even if the Raft library has moved on to
// other entries.
func TestAStreamRespondsOnlyForItsEntries(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 8*perRequest, nil)
		l.replicate(t, 0, 2*perRequest)
		_, resp, err := l.step(t, 5*perRequest)
		require.NoError(t, err)
		require.False(t, resp.Success)
	})
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 8*perRequest, nil)
		l.replicate(t, 0, 2*perRequest)
		l.perCall = 1
		l.replicate(t, 2*perRequest, 2*perRequest+1)
	})
}

// I27: the leader records what a follower has accepted through a stream. Options.Answered also gets each response, with
// the commit index that its request carried.
func TestAStreamReportsItsResponses(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 8*perRequest, nil)
		frontiers := election.Open(memfs.New(), "/", leaderID, hclog.NewNullLogger())
		l.leader.opt.Votes = &election.Votes{Frontiers: frontiers}
		var reported, carried []uint64
		l.leader.opt.Answered = func(_ string, req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse, _ error) {
			reported = append(reported, req.LeaderCommitIndex)
		}
		l.fault = func(_ raft.RPC, req *raft.AppendEntriesRequest) bool {
			carried = append(carried, req.LeaderCommitIndex)
			return false
		}
		for has := 0; has < len(l.log); has += perRequest {
			l.replicate(t, has, has+perRequest)
			require.EqualValues(t, has+perRequest, frontiers.Of(followerID).Index)
		}
		require.Equal(t, carried, reported)
	})
}

// If a stream followed each full request with a small one for the remaining entries, the follower would sync twice as
// often.
func TestAStreamSendsOnlyFullRequests(t *testing.T) {
	for perCall := perRequest + 1; perCall <= 3*perRequest; perCall++ {
		testutil.Bubble(t, func(t *testing.T) {
			l := newLaggingPair(t, 10*perRequest, nil)
			l.perCall = perCall
			var sizes []int
			l.fault = func(_ raft.RPC, req *raft.AppendEntriesRequest) bool {
				sizes = append(sizes, len(req.Entries))
				return false
			}
			l.replicate(t, 0, len(l.log))
			require.Equal(t, slices.Repeat([]int{perRequest}, 10), sizes, perCall)
			require.LessOrEqual(t, l.dials.Load(), int32(2), perCall)
		})
	}
}

func TestAFailedStreamIsNotTriedAgainAtOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 20*perRequest, nil)
		l.replicate(t, 0, perRequest)
		l.refuses = true
		l.replicate(t, perRequest, 10*perRequest)
		require.EqualValues(t, 2, l.dials.Load())
		l.refuses = false
		time.Sleep(streamPause)
		l.replicate(t, 10*perRequest, 11*perRequest)
		require.Equal(t, 2, l.openConns())
	})
}

func TestAnAbandonedStreamCloses(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 6*perRequest, nil)
		l.replicate(t, 0, 2*perRequest)
		require.Equal(t, 2, l.openConns())
		time.Sleep(rpcTimeout)
		synctest.Wait()
		require.Equal(t, 1, l.openConns())
		l.replicate(t, 2*perRequest, len(l.log))
		require.Equal(t, l.log, l.storedEntries())
	})
}

// I16: the response to a request that was sent before a read began does not confirm the leader for that read.
func TestARequestAheadOfAReadDoesNotConfirmIt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		l := newLaggingPair(t, 6*perRequest, nil)
		l.replicate(t, 0, 2*perRequest)
		responses := l.leader.opt.Answers
		responses.Begin(1)
		l.replicate(t, 2*perRequest, 3*perRequest)
		require.Empty(t, responses.Peers())
		l.replicate(t, 3*perRequest, 4*perRequest)
		require.Len(t, responses.Peers(), 1)
	})
}

// libraryListener gives connections to a raft.NetworkTransport.
type libraryListener struct {
	outbound // for the methods that are not used
	conns    chan net.Conn
}

func (l *libraryListener) Accept() (net.Conn, error) {
	if c, open := <-l.conns; open {
		return c, nil
	}
	return nil, io.EOF
}

// Nodes of an earlier version serve their connections with the library's transport.
func TestAStreamReachesTheLibrarysTransport(t *testing.T) {
	listener := &libraryListener{conns: make(chan net.Conn)}
	sockets, err := net.Listen("tcp", "127.0.0.1:0") // the library responds before it reads on, so the network needs buffers
	require.NoError(t, err)
	defer sockets.Close()
	var copying sync.WaitGroup
	t.Cleanup(copying.Wait)
	l := newLaggingPair(t, 5*perRequest, func(far net.Conn) {
		out, err := net.Dial("tcp", sockets.Addr().String())
		require.NoError(t, err)
		in, err := sockets.Accept()
		require.NoError(t, err)
		copying.Go(func() { _, _ = io.Copy(out, far); _ = out.Close() })
		copying.Go(func() { _, _ = io.Copy(far, out) })
		copying.Go(func() {
			if _, err := readPreface(in); err == nil {
				listener.conns <- in
			}
		})
	})
	listener.t = l.follower
	old := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{Stream: listener, Logger: hclog.NewNullLogger()})
	copying.Go(func() { l.follow(old.Consumer(), 0) })
	defer close(listener.conns)
	defer old.Close()

	l.replicate(t, 0, len(l.log))
	require.Equal(t, l.log, l.storedEntries())
	require.EqualValues(t, 2, l.dials.Load(), "one stream, and the connection of the ordinary requests")
}
