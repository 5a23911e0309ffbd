package replica

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/testutil"
)

// Only changes of leader that a running node sees are counted. Learning of the current leader after a restart is not a
// change. Otherwise a rolling restart would look like a cluster that cannot keep a leader.
func TestAStartIsNoChangeOfLeader(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := newShared(Config{Registerer: reg, Logger: hclog.NewNullLogger()})
	r.consumers = dispatch.New(nil, nil)
	r.clock = clock.New(clock.Config{Wall: time.Now})
	for i, step := range []struct {
		leader string
		want   float64
	}{
		{"", 0},  // just started
		{"a", 0}, // a was the leader all along
		{"", 0},
		{"a", 0}, // the node had only lost contact with a
		{"b", 1},
		{"", 1},
		{"a", 2},
	} {
		r.publish(View{LeaderID: step.leader, Term: uint64(i)})
		require.InDelta(t, step.want, testutil.Metric(t, reg, "logd_replica_leader_changes_total"), 0, "step %d", i)
	}
}
