package discovery_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/pkg/discovery"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestSet(t *testing.T) {
	require.Equal(t,
		[]discovery.Node{{ID: "", RPCAddr: "a:1"}, {ID: "n1", RPCAddr: "a:1"}, {ID: "n0", RPCAddr: "b:1"}},
		discovery.Set([]discovery.Node{
			{ID: "n0", RPCAddr: "b:1"}, {ID: "n1", RPCAddr: "a:1"}, {ID: "lost"}, {RPCAddr: "a:1"}, {ID: "n1", RPCAddr: "a:1"},
		}))
	require.Empty(t, discovery.Set(nil))
}

func TestSendGivesUpWithItsContext(t *testing.T) {
	why := errors.New("enough")
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(why)
	require.ErrorIs(t, discovery.Send(ctx, make(chan []discovery.Node), nil), why)
}

func TestSenderSkipsEmptyAndUnchangedSets(t *testing.T) {
	up := make(chan []discovery.Node, 1)
	sender := discovery.NewSender(up)
	setOf := func(addr string) []discovery.Node { return []discovery.Node{{RPCAddr: addr}} }
	require.NoError(t, sender.SendIfChanged(t.Context(), setOf("a:1")))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, sender.SendIfChanged(ended, setOf("b:1")), context.Canceled)

	(<-up)[0].RPCAddr = "changed by the receiver"
	for _, set := range [][]discovery.Node{nil, setOf("a:1")} {
		require.NoError(t, sender.SendIfChanged(t.Context(), set))
		require.Empty(t, up)
	}
	require.NoError(t, sender.SendIfChanged(t.Context(), setOf("b:1")))
	require.Len(t, up, 1, "a set that could not be sent is still a change")
}
