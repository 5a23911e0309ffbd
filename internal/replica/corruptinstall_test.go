package replica_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/commitlog"
)

// fakeSource is a repair.Source of one node that has some entries and nothing else.
type fakeSource struct {
	id string

	mu      sync.Mutex
	closed  bool // all calls fail; guarded by mu
	entries []commitlog.Entry
}

func (s *fakeSource) open() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = false
}

func (s *fakeSource) Known() []string { return []string{s.id} }

func (s *fakeSource) PeerState(context.Context, string) (repair.PeerState, error) {
	return repair.PeerState{}, errors.New("connection refused")
}

func (s *fakeSource) Checkpoint(_ context.Context, _ string, _ uint64, _ func(repair.Checkpoint) error) error {
	return errors.New("connection refused")
}

func (s *fakeSource) Entries(_ context.Context, id string, first, last uint64, take func(repair.Extract) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || id != s.id {
		return errors.New("connection refused")
	}
	x := repair.Extract{First: s.entries[0].Index, Last: s.entries[len(s.entries)-1].Index}
	for _, e := range s.entries {
		if first <= e.Index && e.Index <= last {
			x.Entries = append(x.Entries, e)
		}
	}
	return take(x)
}

// I7, I23: the leader's checkpoint is at an entry that is corrupt on this node. The node cannot know whether it
// holds the checkpoint, so it answers neither yes nor no. It continues after its repair.
func TestACheckpointAtADamagedEntry(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		meta, state := checkpointOf(t, 5)
		last := meta.Index + 10
		stale := entries(3, last, 3, "stale")
		source := &fakeSource{id: nodeID(3), closed: true}
		for _, e := range stale {
			source.entries = append(source.entries, commitlog.Entry{Index: e.Index, Term: e.Term, Type: uint8(e.Type), Data: e.Data})
		}
		c, n, p := bootFollower(t)
		require.NoError(t, n.stop())
		conf := c.conf
		c.conf = func(cfg *replica.Config) {
			conf(cfg)
			cfg.CacheBytes = 1 // reads go to the disk
			cfg.Source = source
		}
		n.start()
		n.await("raft runs", func(v replica.View) bool { return v.State == replica.StateFollower })
		resp, err := p.appendEntries(n.id, 3, 2, 1, 2, stale...)
		require.NoError(t, err)
		require.True(t, resp.Success)
		_, err = p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)

		n.flipAt(stale[meta.Index-3].Data, true)
		_, err = p.install(n.id, 4, meta, 4, state)
		require.Error(t, err, "the node returns an error, or closes the connection as Raft stops")
		c.eventually(func() bool { return n.r.WaitsFor() != "" && n.r.Raft() == nil }, "the node stops Raft and waits for the repair")
		source.open()
		n.await("raft runs", func(v replica.View) bool { return v.State == replica.StateFollower })
		require.Zero(t, n.r.Stats().Damaged)
		require.Equal(t, last, n.r.Log().Last())

		// Now the node knows that the checkpoint contradicts its log, above all committed entries.
		_, err = p.appendEntries(n.id, 4, 0, 0, 0)
		require.NoError(t, err)
		c.eventually(func() bool {
			var got raft.InstallSnapshotResponse
			got, err = p.install(n.id, 4, meta, 4, state)
			return err == nil && got.Success
		}, "installed")
		require.Equal(t, meta.Index, n.r.Log().Start().Index)
	})
}
