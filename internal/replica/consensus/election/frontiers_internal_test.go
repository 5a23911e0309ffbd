package election

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

func TestFrontiersOnlyRise(t *testing.T) {
	a := newFrontiers("n")
	for _, step := range []struct{ to, want raftstore.EntryID }{
		{raftstore.EntryID{Term: 2, Index: 10}, raftstore.EntryID{Term: 2, Index: 10}},
		{raftstore.EntryID{Term: 2, Index: 9}, raftstore.EntryID{Term: 2, Index: 10}},
		{raftstore.EntryID{Term: 1, Index: 90}, raftstore.EntryID{Term: 2, Index: 10}},
		{raftstore.EntryID{Term: 3, Index: 8}, raftstore.EntryID{Term: 3, Index: 8}}, // a new leader cut the log
	} {
		a.Raise("a", step.to)
		require.Equal(t, step.want, a.Of("a"))
	}
}

// A node ignores data from a peer that does not decode as frontiers, and never keeps more than maxNodes frontiers.
func TestFrontiersFromPeers(t *testing.T) {
	a, b := newFrontiers("n"), newFrontiers("n")
	for i := range 2 * maxNodes {
		a.Raise(fmt.Sprintf("n%03d", i), raftstore.EntryID{Term: 1, Index: uint64(i + 1)})
	}
	require.Len(t, a.frontiers, maxNodes)
	require.Zero(t, a.Of("n000"), "the oldest frontier is evicted")
	wire := a.Wire()
	b.Merge(wire)
	require.Equal(t, a.frontiers, b.frontiers)
	for _, bad := range [][]byte{nil, []byte("n1.00000001"), wire[:len(wire)-1], append([]byte(magic), 200)} {
		c := newFrontiers("n")
		c.Merge(bad)
		require.Empty(t, c.frontiers)
	}
}

// If a crash interrupts a write of the file, the previous frontiers remain, or older ones if the file was not
// synced.
func TestFrontiersSurviveACrash(t *testing.T) {
	fs := memfs.NewRecording()
	require.NoError(t, fs.MkdirAll("data"))
	w := newFile(fs, "data", 0)
	frontier := func(i int) map[string]raftstore.EntryID {
		return map[string]raftstore.EntryID{"a": {Term: 1, Index: uint64(i)}}
	}
	synced := map[int]int{} // operations so far → newest frontier that is durable
	for i := 1; i <= 6; i++ {
		_, err := w.write(func() []byte { return encode(frontier(i)) })
		require.NoError(t, err)
		require.NoError(t, w.sync())
		synced[fs.Ops()] = i
	}
	for n := range fs.Ops() + 1 {
		durable := 0
		for at, i := range synced {
			if at <= n {
				durable = max(durable, i)
			}
		}
		for seed := range uint64(20) {
			got, _, err := readFile(fs.CrashAt(n, seed), "data")
			if durable == 0 {
				continue // there may be no file yet
			}
			require.NoError(t, err, "operation %d, seed %d", n, seed)
			require.GreaterOrEqual(t, int(got["a"].Index), durable, "operation %d, seed %d", n, seed)
		}
	}
}

func FuzzDecodeFrontiers(f *testing.F) {
	f.Add(encode(map[string]raftstore.EntryID{"n1.00000001": {Term: 2, Index: 3}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		frontiers, err := Decode(b)
		if err != nil {
			return
		}
		again, err := Decode(encode(frontiers))
		require.NoError(t, err)
		require.Equal(t, frontiers, again)
	})
}
