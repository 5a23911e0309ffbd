package replica

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/future"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

// I3: entries that Raft applies again change nothing. Without the guard their
// records get offsets a second time.
func TestNothingIsAppliedAgain(t *testing.T) {
	log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log"})
	require.NoError(t, err)
	defer log.Close()
	f := &fsm{
		log: log, topics: catalog.New(log), m: machine.New(), onApplied: func(dueWork) {}, checkpointEntries: 1 << 30, checkpointBytes: 1 << 40,
		fail: func(err error) { t.Fatal(err) },
	}
	var logs []*raft.Log
	for i := range uint64(6) {
		e := legacyEntry(fmt.Sprint(i))
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1, Type: raft.LogCommand, Data: e})
		require.NoError(t, log.Append([]commitlog.Entry{{Index: i + 1, Term: 1, Data: e}}))
	}
	f.ApplyBatch(logs)
	require.Equal(t, []uint64{6, 6}, []uint64{uint64(f.m.Next), log.Visible()})
	f.ApplyBatch(logs[2:])
	require.Equal(t, []uint64{6, 6}, []uint64{uint64(f.m.Next), log.Visible()})
}

// A future that Raft never answers ends when Raft is gone.
func TestUnansweredFutures(t *testing.T) {
	_, inmem := raft.NewInmemTransport("n")
	store := raft.NewInmemStore()
	conf := raftConfig("n", time.Hour, hclog.NewNullLogger())
	r, err := raft.NewRaft(conf, &fsm{m: machine.New()}, store, store, raft.NewInmemSnapshotStore(), inmem)
	require.NoError(t, err)
	require.NoError(t, r.Shutdown().Error())
	done := make(chan struct{})
	close(done)
	// The channel of proposals has room, so it may accept a proposal that Raft never reads.
	for range 8 {
		f := r.Apply([]byte("x"), 0)
		future.EndWith(f, done)
		require.ErrorIs(t, f.Error(), raft.ErrRaftShutdown)
	}
	require.False(t, future.EndWith(r.AddVoter("a", "a", 0, 0), done), "the future already has its answer")
	require.ErrorIs(t, future.Await(context.Background(), r.Apply(nil, 0), done), raft.ErrRaftShutdown)
}
