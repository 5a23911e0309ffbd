package membership

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// A proxy holds a produce for 10 s. By then it must have given up the old addresses of three nodes that moved at
// once, without the help of any member, and have heard the new ones.
func TestAProxyFollowsMovedNodesWhileItHoldsAProduce(t *testing.T) {
	ml := new(Gossip).serfConfig(Config{Role: RoleProxy}, nil, nil, hostPort{}, 0).MemberlistConfig
	const nodes = 3
	probing := time.Duration(1+nodes*ml.AwarenessMaxMultiplier) * ml.ProbeInterval
	suspecting := time.Duration(ml.SuspicionMult*ml.SuspicionMaxTimeoutMult) * ml.ProbeInterval
	require.Less(t, probing+suspecting+introduceInterval, 10*time.Second)
}

func TestANodeKnowsFromItsSnapshotThatItHasMoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "snapshot")
	require.NoError(t, os.WriteFile(path, []byte("alive: n1 127.0.0.1:10\nalive: n2 127.0.0.1:1\n"), 0o600))
	for id, want := range map[string]bool{"n1": true, "n2": false, "n": false} {
		_, moved, err := openSnapshot(path, id, "127.0.0.1:1", "", hclog.NewNullLogger())
		require.NoError(t, err)
		require.Equal(t, want, moved, id)
	}
}
