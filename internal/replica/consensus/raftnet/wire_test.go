package raftnet

import (
	"bytes"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil"
)

// bufferConn is a connection that reads from r and writes to w.
type bufferConn struct {
	net.Conn
	r io.Reader
	w io.Writer
}

func (c bufferConn) Read(b []byte) (int, error)       { return c.r.Read(b) }
func (c bufferConn) Write(b []byte) (int, error)      { return c.w.Write(b) }
func (c bufferConn) SetWriteDeadline(time.Time) error { return nil }

// encoded returns the bytes of a request.
func encoded(t testing.TB, kind byte, req any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	require.NoError(t, newWire(bufferConn{w: b}, responseSettings).flush(req))
	return b.Bytes()
}

func entriesOf(n, size int) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{RPCHeader: rpcHeader(leaderID), Term: 1}
	data := make([]byte, size)
	for i := range n {
		req.Entries = append(req.Entries, &raft.Log{Index: uint64(i + 1), Term: 1, Data: data})
	}
	return req
}

// I12: the limit holds for each request, not for the connection.
func TestARequestIsBounded(t *testing.T) {
	const mib = maxRequestBytes >> 20
	half := encoded(t, kindAppendEntries, entriesOf(mib/2+1, 1<<20))
	whole := encoded(t, kindAppendEntries, entriesOf(mib, 1<<20))
	w := newWire(bufferConn{r: io.MultiReader(bytes.NewReader(half), bytes.NewReader(half), bytes.NewReader(whole))}, responseSettings)
	for range 2 {
		_, err := w.readRequest()
		require.NoError(t, err)
	}
	_, err := w.readRequest()
	require.ErrorIs(t, err, errRequestSize)
}

// I12: a peer cannot make a node allocate an entry for each byte that it sends.
func TestTheEntriesOfARequestAreBounded(t *testing.T) {
	largest := encoded(t, kindAppendEntries, entriesOf(maxRequestEntries, 1))
	req, err := newWire(bufferConn{r: bytes.NewReader(largest)}, responseSettings).readRequest()
	require.NoError(t, err)
	require.Len(t, req.(*raft.AppendEntriesRequest).Entries, maxRequestEntries)

	for name, entry := range map[string]byte{"empty entries": 0x80, "nil entries": 0xc0} {
		million := append([]byte("\x00\x81\xa7Entries\xdd\x00\x10\x00\x00"), bytes.Repeat([]byte{entry}, 1<<20)...)
		w := newWire(bufferConn{r: bytes.NewReader(million)}, responseSettings)
		require.Less(t, testutil.Allocated(func() { _, err = w.readRequest() }), uint64(1<<20), name)
		require.ErrorContains(t, err, "cannot expand array", name)
	}
}

// A connection reuses the slots into which it decodes entries. A request must still get neither the entries nor the
// memory of an earlier one.
func TestRequestsArriveAsTheyWereSent(t *testing.T) {
	full := &raft.AppendEntriesRequest{
		RPCHeader: rpcHeader(leaderID), Term: 7, PrevLogEntry: 10, PrevLogTerm: 6, LeaderCommitIndex: 9,
		Entries: []*raft.Log{
			{Index: 11, Term: 7, Type: raft.LogNoop, Extensions: []byte("more"), AppendedAt: time.Unix(1e9, 5).UTC()},
			{Index: 12, Term: 7, Data: []byte("data")},
		},
	}
	holes := entriesOf(3, 2)
	holes.Entries[0], holes.Entries[2] = nil, nil // nil entries must arrive as nil, so that the checks can refuse them
	sent := []*raft.AppendEntriesRequest{entriesOf(5, 3), full, entriesOf(0, 0), holes, entriesOf(1, 1)}
	var stream bytes.Buffer
	for _, req := range sent {
		stream.Write(encoded(t, kindAppendEntries, req))
	}
	w := newWire(bufferConn{r: &stream}, responseSettings)
	var got []*raft.AppendEntriesRequest
	for range sent {
		req, err := w.readRequest()
		require.NoError(t, err)
		got = append(got, req.(*raft.AppendEntriesRequest))
	}
	require.Equal(t, sent, got)
	require.Equal(t, newEntrySlots(), w.slots)
}

// If a leader dies in the middle of a request, the follower reports the connection's error, not malformed data.
func TestATruncatedRequestReturnsTheConnectionError(t *testing.T) {
	whole := encoded(t, kindAppendEntries, entriesOf(2, 10_000))
	cut := io.MultiReader(bytes.NewReader(whole[:len(whole)/2]), iotest.ErrReader(syscall.ECONNRESET))
	_, err := newWire(bufferConn{r: cut}, responseSettings).readRequest()
	require.True(t, isClosedConn(err), err)
	require.NotContains(t, err.Error(), "msgpack")
}

func TestALargeEntryIsAllocatedOnce(t *testing.T) {
	w := newWire(bufferConn{r: bytes.NewReader(encoded(t, kindAppendEntries, entriesOf(3, 1<<20)))}, responseSettings)
	var err error
	require.Less(t, testutil.Allocated(func() { _, err = w.readRequest() }), uint64(4<<20))
	require.NoError(t, err)
}

// A peer loses its connection if it sends anything other than a request, or stops in the middle of a checkpoint.
func TestABrokenRequestEndsItsConnection(t *testing.T) {
	install := func(size int64) []byte {
		return encoded(t, kindInstallSnapshot, &raft.InstallSnapshotRequest{RPCHeader: rpcHeader(leaderID), Size: size})
	}
	for name, c := range map[string]struct {
		sent     []byte
		response string
		after    time.Duration
	}{
		"an unknown kind":        {sent: []byte{99}},
		"no MessagePack":         {sent: []byte{kindRequestVote, 0xc1}},
		"half a checkpoint":      {sent: append(install(8), "half"...), response: "read checkpoint", after: installTimeout},
		"too large a checkpoint": {sent: append(install(1<<40), kindTimeoutNow), response: "too large"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				tr := New(Options{ID: followerID, Cluster: transportCluster, Logger: hclog.NewNullLogger()})
				tr.opt.Install = func(rpc raft.RPC, _ *raft.InstallSnapshotRequest, state io.Reader) {
					_, err := io.Copy(io.Discard, state)
					rpc.Respond(nil, err)
				}
				defer tr.Close()
				near, far := net.Pipe()
				tr.Accept(far, identity.NameOf(leaderID))
				begun := time.Now()
				_, err := near.Write(append(preface{Cluster: transportCluster, From: leaderID, To: followerID}.encode(), c.sent...))
				require.NoError(t, err)
				response, err := io.ReadAll(near)
				require.NoError(t, err)
				require.Contains(t, string(response), c.response)
				require.Equal(t, c.after, time.Since(begun))
			})
		})
	}
}

func FuzzRequest(f *testing.F) {
	f.Add(encoded(f, kindAppendEntries, entriesOf(2, 10)))
	f.Add(encoded(f, kindRequestVote, &raft.RequestVoteRequest{Term: 2}))
	f.Add(encoded(f, kindInstallSnapshot, &raft.InstallSnapshotRequest{Size: 5}))
	f.Add([]byte("\x00\x81\xa7Entries\xdd\x7f\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var req raft.WithRPCHeader
		var err error
		w := newWire(bufferConn{r: bytes.NewReader(b)}, responseSettings)
		// The decoder allocates up to MaxInitLen bytes for data that claims to be long, and an entry for as little as
		// one byte.
		require.Less(t, testutil.Allocated(func() { req, err = w.readRequest() }), uint64(24<<20+256*len(b)))
		require.Equal(t, err == nil, req != nil)
	})
}
