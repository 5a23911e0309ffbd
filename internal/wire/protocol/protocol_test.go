package protocol_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestOnlyAPeerBeforeTheOldestIsRefused(t *testing.T) {
	for _, number := range []uint32{protocol.Oldest, protocol.Current, protocol.Current + 1} {
		require.NoError(t, protocol.Check("node1", number))
	}
	for _, number := range []uint32{0, protocol.Oldest - 1} {
		err := protocol.Check("node1", number)
		require.ErrorAs(t, err, new(apierr.Precondition))
		require.ErrorContains(t, err, "node1 is too old")
		require.ErrorContains(t, err, "upgrade it to v0.6.0 first")
	}
}

func TestAViewShowsANodeThatIsTooOld(t *testing.T) {
	for name, c := range map[string]struct {
		view     *nodev1.ClusterView
		isTooOld bool
	}{
		"this release":            {&nodev1.ClusterView{Protocol: protocol.Current, Ready: true, Format: 7}, false},
		"this release, migrating": {&nodev1.ClusterView{Protocol: protocol.Current, Format: 3}, false},
		"v0.6.0":                  {&nodev1.ClusterView{Protocol: 6, Ready: true, Format: 6}, false},
		"v0.5.0":                  {&nodev1.ClusterView{Ready: true, Format: 5}, true},
		"v0.5.0, in no cluster":   {&nodev1.ClusterView{}, true},
	} {
		c.view.NodeId = "n1"
		var want error
		if c.isTooOld {
			want = protocol.TooOld("node n1")
		}
		require.Equal(t, want, protocol.CheckView(c.view), name)
	}
}
