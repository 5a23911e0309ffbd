package repair_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// startingNode is a node on which Raft is being started.
type startingNode struct {
	started atomic.Bool
	rounds  chan struct{} // gets one value for each call of Resume until Raft has started
	stopped chan struct{} // closed when the Repairer stops Raft because Raft has lost a goroutine
}

func (n *startingNode) Guard(f func() error) error       { return f() }
func (n *startingNode) WithoutRaft(f func() error) error { return f() }
func (n *startingNode) IsRaftRunning() bool              { return n.started.Load() }
func (n *startingNode) Committed() uint64                { return 5 }
func (n *startingNode) Fail(err error)                   { panic(err) }

func (n *startingNode) Resume() (again bool) {
	if n.started.Load() {
		return false
	}
	n.rounds <- struct{}{}
	return true
}

func (n *startingNode) PrepareForRepair(_ context.Context, _ raftstore.Damage, interrupted bool) bool {
	if interrupted {
		close(n.stopped)
	}
	return true
}

// peer has all entries.
type peer struct{ entries []commitlog.Entry }

func (p peer) Known() []string { return []string{"b.00000002"} }

func (p peer) PeerState(context.Context, string) (repair.PeerState, error) {
	return repair.PeerState{Term: 1, Running: true}, nil
}

func (p peer) Entries(_ context.Context, _ string, first, last uint64, take func(repair.Extract) error) error {
	return take(repair.Extract{Entries: p.entries[first-1 : min(last, 5)], Commit: 5, First: 1, Last: 5})
}

func (p peer) Checkpoint(_ context.Context, _ string, _ uint64, take func(repair.Checkpoint) error) error {
	return take(repair.Checkpoint{})
}

// Corruption can end a goroutine of Raft before the node reports that Raft runs. The Repairer then stops Raft,
// even if the corruption is repaired by that time.
func TestRaftLosesAGoroutineWhileItStarts(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		fs, p := fiveEntries(t)
		node := &startingNode{rounds: make(chan struct{}), stopped: make(chan struct{})}
		r := repair.New(repair.Config{
			ID: "a.00000001", Node: node, Source: p, Logger: hclog.NewNullLogger(),
			Installs: prometheus.NewCounter(prometheus.CounterOpts{Name: "installs"}),
		})
		var err error
		r.Store, err = raftstore.Open(raftstore.Options{FS: fs, Dir: "data", AllowDamage: true, OnDamage: r.Wake})
		require.NoError(t, err)
		flipBit(t, fs, p.entries[2].Data)
		read := make(chan struct{})
		go func() {
			defer close(read)
			_ = r.Store.GetLog(3, new(raft.Log)) // ends the goroutine
		}()
		<-read

		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			r.Run(ctx)
		}()
		<-node.rounds // the corruption is repaired
		require.Empty(t, r.Store.Damage().Log)
		node.started.Store(true)
		select {
		case <-node.stopped:
		case <-node.rounds:
			<-node.stopped
		}
		cancel()
		<-ended
		require.NoError(t, r.Store.Close())
	})
}

// The peer's entry after the corruption has another term, so the Repairer takes the committed entries one at a time.
func TestEntriesThatAreRepairedSinglyAreCounted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		fs, p := fiveEntries(t)
		p.entries[3].Term, p.entries[4].Term = 2, 2
		flipBitBefore(t, fs, p.entries[2].Data, 24) // in the frame's header
		node, reg := new(startingNode), prometheus.NewRegistry()
		node.started.Store(true)
		r := repair.New(repair.Config{ID: "a.00000001", Node: node, Source: p, Logger: hclog.NewNullLogger(), Registerer: reg})
		var err error
		r.Store, err = raftstore.Open(raftstore.Options{FS: fs, Dir: "data", AllowDamage: true, OnDamage: r.Wake})
		require.NoError(t, err)
		_, err = r.Store.Log().Entry(3)
		require.Error(t, err)

		stop := testutil.Start(t.Context(), func(ctx context.Context) error { r.Run(ctx); return nil })
		synctest.Wait()
		require.Empty(t, r.Store.Damage().Log)
		require.NoError(t, stop())
		require.NoError(t, r.Store.Close())
		require.InDelta(t, 1, testutil.Metric(t, reg, "logd_replica_repaired_entries_total"), 0)
	})
}

// fiveEntries returns a disk with a log of five entries, and a peer that has the same ones.
func fiveEntries(t *testing.T) (*memfs.FS, peer) {
	fs := memfs.New()
	store, err := raftstore.Open(raftstore.Options{FS: fs, Dir: "data"})
	require.NoError(t, err)
	var logs []*raft.Log
	var p peer
	for i := range uint64(5) {
		data := bytes.Repeat([]byte{byte('a' + i)}, 100)
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Type: raft.LogNoop, Data: data})
		p.entries = append(p.entries, commitlog.Entry{Index: i + 1, Term: 1, Type: uint8(raft.LogNoop), Data: data})
	}
	require.NoError(t, store.StoreLogs(logs))
	require.NoError(t, store.Close())
	return fs, p
}

// flipBit flips a bit in data, on the disk.
func flipBit(t *testing.T, fs *memfs.FS, data []byte) {
	t.Helper()
	flipBitBefore(t, fs, data, 0)
}

// flipBitBefore flips a bit n bytes before data, on the disk.
func flipBitBefore(t *testing.T, fs *memfs.FS, data []byte, n int) {
	t.Helper()
	names, err := fs.List("data/log")
	require.NoError(t, err)
	for _, name := range names {
		b, err := vfs.ReadFile(fs, "data/log/"+name)
		require.NoError(t, err)
		if at := bytes.Index(b, data); at >= 0 {
			require.NoError(t, fs.Corrupt("data/log/"+name, int64(at-n), 1))
			return
		}
	}
	require.Fail(t, "the data is in no file")
}
