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

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/repair"
	"github.com/logd-io/logd/pkg/vfs/memfs"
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

// I34: the log has ten entries of term 1. The third is damaged, and the peer no longer has it.
func TestALogStartsAtThePeersBase(t *testing.T) {
	testutil.Heavy(t)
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
				damage(t, o.FS.(*memfs.FS), data(3))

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
