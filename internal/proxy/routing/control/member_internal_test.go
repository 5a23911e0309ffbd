package control

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// A follower briefly knows no leader in every election. It counts as cut off only after it has known none for the
// duration that is passed to isCutOff.
func TestCutOff(t *testing.T) {
	const timeout = time.Second
	t0 := time.Unix(1_000_000, 0)
	var m member
	noLeader, withLeader := &nodev1.ClusterView{}, &nodev1.ClusterView{LeaderId: "n0"}

	require.False(t, m.isCutOff(t0, timeout), "the member has sent no view")
	m.setView(noLeader, t0)
	m.setView(noLeader, t0.Add(timeout/2))
	require.False(t, m.isCutOff(t0.Add(timeout-1), timeout))
	require.True(t, m.isCutOff(t0.Add(timeout), timeout), "a second leaderless view does not restart the timeout")
	m.restartLeaderless(t0.Add(timeout))
	require.False(t, m.isCutOff(t0.Add(2*timeout-1), timeout), "a change of leader restarts the timeout")
	require.True(t, m.isCutOff(t0.Add(2*timeout), timeout))
	m.setView(withLeader, t0.Add(timeout))
	require.False(t, m.isCutOff(t0.Add(2*timeout), timeout))
	m.setView(noLeader, t0.Add(2*timeout))
	m.setView(nil, time.Time{})
	m.setView(noLeader, t0.Add(3*timeout))
	require.False(t, m.isCutOff(t0.Add(3*timeout), timeout), "a lost connection restarts the timeout")
}
