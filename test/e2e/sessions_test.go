package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// X28: the session guarantees hold while followers lag, which is when a session could be shown less than it has
// already seen. The test pauses the followers in turn. Then it pauses one follower, lets the cluster acknowledge
// records without it, and kills the leader. Until there is a new leader, the lagging follower is one of the two nodes
// that answer. Just before the leader, the test kills a proxy too, which thereby forgets all sessions. Half of the
// clients use only one proxy, and the others alternate between two. All clients send their position with their calls.
func TestSessionsOnFollowersThatLag(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Heartbeat = time.Second })
	_, err := w.AddProxy("")
	require.NoError(t, err)
	w.up()
	c := newWorkload(w)
	const clients, writers = 8, 2
	for i := range clients + 2*writers {
		proxies := w.Proxy
		if i%2 == 0 {
			proxies = w.Proxy[:1]
		}
		m := c.newRoamingClient(i, proxies...)
		if i < clients {
			// A lagging follower could be wrong about where the log ends.
			m.steps = append(m.steps, m.getOffsets, m.getOffsets, m.reread)
		} else {
			m.steps = []func(int) error{m.write}
		}
		c.wg.Go(func() { m.run(i) })
	}
	for i := range 4 {
		w.suspend(200*time.Millisecond, w.followers()[i%2].Process)
		w.pause(100 * time.Millisecond)
	}
	l := lagStats{c: c}
	for round := range 3 {
		l.failOverWhileLagging(w.followers()[round%2], w.Proxy[round%2])
	}
	for _, p := range w.Proxy {
		l.addCounters(p)
	}
	require.GreaterOrEqual(t, len(l.gaps), 2, "a follower must lag in at least two failovers: %v", l.gaps)
	require.Positive(t, l.refused, "a lagging follower must have refused some reads")
	c.finish()
	t.Logf("followers were behind by %v records; %v reads were refused because of lag, and %v asked the leader first", l.gaps, l.refused, l.asked)
}

// lagStats records how far followers lagged, and how that affected reads.
type lagStats struct {
	c              *workload
	gaps           []uint64 // how many acknowledged records each lagging follower lacked
	refused, asked float64  // proxy metrics: reads that a lagging follower refused, and that asked the leader first
}

// addCounters adds the session counters of proxy p, which cover the time since its last start, to the totals.
func (l *lagStats) addCounters(p *harness.Proxy) {
	l.c.w.t.Helper()
	l.refused += l.c.w.gauge(p.Admin, "logproxy_forward_session_behind_total")
	l.asked += l.c.w.gauge(p.Admin, "logproxy_forward_session_asks_total")
}

// failOverWhileLagging makes follower f lag, kills and restarts proxy p and the leader, and waits until the cluster is
// ready again.
func (l *lagStats) failOverWhileLagging(f *harness.Node, p *harness.Proxy) {
	w := l.c.w
	t := w.t
	t.Helper()
	leader := w.leader()
	require.NoError(t, f.Signal(syscall.SIGSTOP))
	l.addCounters(p)
	require.NoError(t, p.Kill())
	require.NoError(t, p.Start())
	want := l.c.appended.Load() + 30
	w.until("records are acknowledged without the paused follower", func() error {
		if n := l.c.appended.Load(); n < want {
			return errors.Join(l.c.err(), fmt.Errorf("%d of %d", n, want))
		}
		return nil
	})
	// The log has at least this many records, whether or not a node knows of them.
	acked := l.c.appended.Load()
	require.NoError(t, leader.Kill())
	require.NoError(t, f.Signal(syscall.SIGCONT))
	// A read without a session.
	_, err := logv1.NewLogClient(w.dial("client", f)).Consume(w.ctx, &logv1.ConsumeRequest{Offset: acked - 1})
	if info, _ := apierr.From(err); info.Reason == apierr.ReasonBehind {
		next, _ := info.Uint(apierr.KeyVisible)
		l.gaps = append(l.gaps, acked-next)
	}
	require.NoError(t, leader.Process.Start())
	require.NoError(t, w.Ready(w.ctx))
}

// followers returns the nodes that do not lead at the moment.
func (w *world) followers() []*harness.Node {
	w.t.Helper()
	return w.others(w.leader())
}

// others returns all nodes but n.
func (w *world) others(n *harness.Node) []*harness.Node {
	return slices.DeleteFunc(slices.Clone(w.Nodes), func(o *harness.Node) bool { return o == n })
}
