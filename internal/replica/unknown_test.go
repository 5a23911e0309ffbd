package replica_test

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// A committed entry that this version cannot read stops the node at every start, with a message that says what
// to do. The entry is never skipped, and nothing is lost.
func TestAnEntryOfANewerVersionStopsTheNode(t *testing.T) {
	t.Parallel()
	newer := map[string][]byte{
		"control entry of type 200": {2, 200, 1, 2, 3},
		"payload of kind 3":         {3, 1, 2, 3},
		"batch with flags 0x80":     dataEntry("x"),
	}
	newer["batch with flags 0x80"][2+40] = 0x80
	for what, payload := range newer {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c, n, p := bootFollower(t)
			known := entries(3, 4, 2, "known")
			_, err := p.appendEntries(n.id, 2, 2, 1, 4, known...)
			require.NoError(t, err)
			n.awaitNext(2)
			unknown := &raft.Log{Index: 5, Term: 2, Type: raft.LogCommand, Data: payload}
			later := entries(6, 7, 2, "later")
			for run := range 3 {
				c.eventually(func() bool {
					// The call may fail because the node stops, or because its connection is from the previous
					// run.
					_, _ = p.appendEntries(n.id, 2, 4, 2, 7, append([]*raft.Log{unknown}, later...)...)
					return len(n.ended) > 0
				}, "the node stops")
				err = <-n.ended
				n.ended <- err // put it back for n.stop
				var fatal *replica.FatalError
				require.ErrorAs(t, err, &fatal, run)
				var unread *entry.UnknownError
				require.ErrorAs(t, err, &unread)
				require.Equal(t, entry.UnknownError{Index: 5, Term: 2, What: what}, *unread)
				require.ErrorContains(t, err, "newer")
				require.ErrorContains(t, err, "leader of term 2")
				_ = n.stop()
				n.start()
				require.Equal(t, uint64(7), n.r.Log().Last(), "the node keeps the entries that it acknowledged")
				e, err := n.r.Log().Entry(5)
				require.NoError(t, err)
				require.Equal(t, payload, e.Data)
				require.LessOrEqual(t, n.r.Log().Visible(), uint64(2), "the node applies nothing after the unknown entry")
			}
		})
	}
}
