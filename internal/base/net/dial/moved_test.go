package dial_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// Another pod has taken a node's address and accepts connections, while a cache still returns that address.
func TestAHintThatMovesOverridesAStaleLookup(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["node2"] = []string{"10.0.0.2"}
		w.up["10.0.0.2:8400"], w.up["10.0.0.3:8400"] = true, true
		w.Hint("node2", netip.MustParseAddr("10.0.0.2"))
		w.Hint("node2", netip.MustParseAddr("10.0.0.3"))
		reached, _, err := w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.3:8400", reached)

		time.Sleep(time.Minute)
		reached, _, err = w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.2:8400", reached, "a wrong hint does not last")
	})
}

func TestResolveWaitsForASlowNameserver(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["node2"] = []string{"10.0.0.3"}
		w.lookupDelay = time.Second
		w.Hint("node2", netip.MustParseAddr("10.0.0.2"))
		found, err := w.Resolve(t.Context(), "node2")
		require.NoError(t, err)
		require.Equal(t, []netip.Addr{netip.MustParseAddr("10.0.0.3")}, found)
	})
}
