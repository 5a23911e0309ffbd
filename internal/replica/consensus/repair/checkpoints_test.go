package repair_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
)

// stoppedNode is a node whose Raft does not run, and which knows the entries up to 5 to be committed.
type stoppedNode struct{ startingNode }

func (*stoppedNode) Resume() (again bool) { return false }

// trimmedPeer has a log that starts at a checkpoint.
type trimmedPeer struct {
	peer
	index, term uint64
}

func (p trimmedPeer) Entries(_ context.Context, _ string, _, _ uint64, take func(repair.Extract) error) error {
	return take(repair.Extract{Commit: 100, First: p.index + 1, Last: 100})
}

func (p trimmedPeer) Checkpoint(_ context.Context, _ string, max uint64, take func(repair.Checkpoint) error) error {
	c := repair.Checkpoint{Index: p.index, Term: p.term, Config: raft.EncodeConfiguration(raft.Configuration{}), State: io.NopCloser(bytes.NewReader(machine.New().Encode()))}
	if max >= 90 {
		c.Index = 90 // the newest
	}
	return take(c)
}

// I34: the log has ten entries of term 1. The third is corrupt, and the peer no longer has it.
func TestALogStartsAtThePeersBase(t *testing.T) {
	suite.Join(t, "heavy")
	for name, c := range map[string]struct {
		peer        trimmedPeer
		start, last uint64
	}{
		"at the damage":                     {trimmedPeer{index: 3, term: 1}, 3, 10},
		"within the log":                    {trimmedPeer{index: 7, term: 1}, 7, 10},
		"beyond the log":                    {trimmedPeer{index: 20, term: 1}, 20, 20},
		"contradicting an uncommitted tail": {trimmedPeer{index: 7, term: 2}, 7, 7},
		"contradicting a committed entry":   {trimmedPeer{index: 5, term: 2}, 0, 10},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				o := raftstore.Options{FS: memfs.New(), Dir: "data", AllowDamage: true}
				store, err := raftstore.Open(o)
				require.NoError(t, err)
				data := func(index uint64) []byte { return bytes.Repeat([]byte{byte('a' + index)}, 100) }
				for index := uint64(1); index <= 10; index++ {
					require.NoError(t, store.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogNoop, Data: data(index)}))
				}
				require.NoError(t, store.Close())
				flipBit(t, o.FS.(*memfs.FS), data(3))

				r := repair.New(repair.Config{
					ID: "a.00000001", Node: new(stoppedNode), Source: c.peer, Logger: hclog.NewNullLogger(),
					Installs: prometheus.NewCounter(prometheus.CounterOpts{Name: "installs"}),
				})
				r.Store, err = raftstore.Open(o)
				require.NoError(t, err)
				r.Run(testutil.Context(t, time.Minute))
				for range 2 { // also after a restart
					log := r.Store.Log()
					require.Equal(t, []uint64{c.start, c.last}, []uint64{log.Start().Index, log.Last()})
					require.Equal(t, c.start == 0, r.Store.Damage().Blocked)
					require.NoError(t, r.Store.Close())
					r.Store, err = raftstore.Open(o)
					require.NoError(t, err)
				}
				require.NoError(t, r.Store.Close())
			})
		})
	}
}

// streamingPeer is a trimmedPeer that sends its entries one at a time.
type streamingPeer struct {
	trimmedPeer
	log    []commitlog.Entry // from index 1 on
	commit uint64
}

func (p streamingPeer) Entries(_ context.Context, _ string, first, last uint64, take func(repair.Extract) error) error {
	x := repair.Extract{Commit: p.commit, First: p.index + 1, Last: uint64(len(p.log))}
	if first < x.First || first > x.Last {
		return take(x)
	}
	for i := first; i <= min(last, x.Last); i++ {
		x.Entries = p.log[i-1 : i]
		if err := take(x); err != nil {
			return err
		}
	}
	return nil
}

// The log has twelve entries of term 2. Entries 5 to 9 are corrupt, and the peer's log starts after entry 6.
func TestAPeersLogStartsWithinTheCorruption(t *testing.T) {
	data := func(index uint64) []byte { return bytes.Repeat([]byte{byte('a' + index)}, int(100+8*index)) }
	for name, c := range map[string]struct {
		peerLast, peerCommit uint64
		newTermAt            uint64 // from this entry on, the peer has another leader's entries
		last                 uint64
		isBlocked            bool
	}{
		"committed":                          {peerLast: 12, peerCommit: 12, last: 12},
		"proven by the entry after":          {peerLast: 12, peerCommit: 7, last: 12},
		"not proven yet":                     {peerLast: 9, peerCommit: 8, last: 12, isBlocked: true},
		"the peer lags":                      {peerLast: 8, peerCommit: 8, last: 12, isBlocked: true},
		"diverged at the peer's start":       {peerLast: 12, peerCommit: 12, newTermAt: 6, last: 6},
		"diverged after the peer's start":    {peerLast: 12, peerCommit: 12, newTermAt: 7, last: 6},
		"diverged at the last corrupt entry": {peerLast: 12, peerCommit: 12, newTermAt: 9, last: 8},
		"diverged, and the peer is idle":     {peerLast: 8, peerCommit: 8, newTermAt: 8, last: 7},
		"diverged after the corruption":      {peerLast: 12, peerCommit: 12, newTermAt: 10, last: 12},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				fs := memfs.New()
				o := raftstore.Options{FS: fs, Dir: "data", AllowDamage: true}
				store, err := raftstore.Open(o)
				require.NoError(t, err)
				p := streamingPeer{commit: c.peerCommit}
				for index := uint64(1); index <= 12; index++ {
					require.NoError(t, store.StoreLog(&raft.Log{Index: index, Term: 2, Type: raft.LogNoop, Data: data(index)}))
					e := commitlog.Entry{Index: index, Term: 2, Type: uint8(raft.LogNoop), Data: data(index)}
					if c.newTermAt != 0 && index >= c.newTermAt {
						e.Term, e.Data = 3, nil
					}
					p.log = append(p.log, e)
				}
				require.NoError(t, store.Close())
				for index := uint64(5); index <= 9; index++ {
					flipBitBefore(t, fs, data(index), 20) // the frame's header
				}
				p.log = p.log[:c.peerLast]
				p.index, p.term = 6, p.log[5].Term

				r := repair.New(repair.Config{
					ID: "a.00000001", Node: new(stoppedNode), Source: p, Logger: hclog.NewNullLogger(),
					Installs: prometheus.NewCounter(prometheus.CounterOpts{Name: "installs"}),
				})
				r.Store, err = raftstore.Open(o)
				require.NoError(t, err)
				r.Run(testutil.Context(t, time.Minute))
				for range 2 { // also after a restart
					log := r.Store.Log()
					require.Equal(t, []uint64{6, c.last}, []uint64{log.Start().Index, log.Last()}, r.WaitsFor())
					require.Equal(t, c.isBlocked, r.Store.Damage().Blocked, r.WaitsFor())
					for index := uint64(7); index <= c.last && !c.isBlocked; index++ {
						e, err := log.Entry(index)
						require.NoError(t, err)
						require.Equal(t, data(index), e.Data)
					}
					require.NoError(t, r.Store.Close())
					r.Store, err = raftstore.Open(o)
					require.NoError(t, err)
				}
				require.NoError(t, r.Store.Close())
			})
		})
	}
}
