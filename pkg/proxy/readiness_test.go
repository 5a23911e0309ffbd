package proxy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// awaitReadiness waits until /readyz, the health service and the status all report the given readiness for reads, with
// a reason that contains the given text.
func (r *runningProxy) awaitReadiness(t *testing.T, ready bool, why string) {
	t.Helper()
	h := healthv1.NewHealthClient(testutil.Dial(t, r.Addr(), nil))
	testutil.Eventually(t, bound, func() error {
		code, body := get(t, r.AdminAddr(), "/readyz")
		st := r.Status()
		res, err := h.Check(testutil.Context(t, bound), &healthv1.HealthCheckRequest{})
		require.NoError(t, err)
		serving := res.Status == healthv1.HealthCheckResponse_SERVING
		if (code == http.StatusOK) != ready || st.Ready != ready || st.Read.OK != ready || serving != ready ||
			!strings.Contains(st.Read.Why, why) || !ready && !strings.Contains(body, why) {
			return fmt.Errorf("/readyz: %d %s, health: %v, status: ready %v, read %+v", code, body, res.Status, st.Ready, st.Read)
		}
		return nil
	})
}

// The proxy's status for reads matches their outcome, even without a leader.
func TestReadinessWithoutALeader(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	n.setLeader("")
	c := conf(t, ca, n)
	c.Produce.HoldTimeout = 300 * time.Millisecond
	r := run(t, c)
	log := logv1.NewLogClient(testutil.Dial(t, r.Addr(), nil))
	ctx := testutil.Context(t, bound)
	offsets := func() error { _, err := log.GetOffsets(ctx, &logv1.GetOffsetsRequest{}); return err }

	r.awaitReadiness(t, false, "only a leader knows")
	require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(offsets()))
	n.setLeader(n.id)
	r.awaitReadiness(t, true, "reads go to the leader n1")
	s, err := log.ProduceStream(ctx)
	require.NoError(t, err)
	require.NoError(t, s.Send(&logv1.ProduceRequest{Record: &logv1.Record{}}))
	res, err := s.Recv()
	require.NoError(t, err)
	require.EqualValues(t, 1, res.Offset)

	n.setLeader("")
	r.awaitReadiness(t, false, "up to position 1, and clients have seen it up to 2")
	require.Empty(t, r.Status().LeaderID)
	n.updateView(func() { n.next = 2 })
	testutil.Eventually(t, bound, func() error {
		if st := r.Status(); !st.Ready || !st.Read.OK || !strings.Contains(st.Read.Why, "n1, without a leader") {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
	testutil.Eventually(t, bound, offsets) // retried, because a call on a stalled machine can exceed the hold timeout
}

// Nodes that wait for others to form a cluster are not reported as unreachable.
func TestNodesInNoCluster(t *testing.T) {
	n, r, _ := startAndDial(t)
	n.updateView(func() { n.cluster, n.leader = "", "" })
	r.awaitReadiness(t, false, "are in no cluster yet")
}

// A waiting tail and later calls are told that another cluster has replaced ours.
func TestCallsFailWhenAnotherClusterReplacesOurs(t *testing.T) {
	n, r, cc := startAndDial(t)
	ctx := testutil.Context(t, bound)
	tail, err := logv1.NewLogClient(cc).ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: 1})
	require.NoError(t, err)
	_, err = tail.Header()
	require.NoError(t, err)
	const another = "00000000-6c3e-4b53-9d0c-0e8f5b8f1a11"
	n.updateView(func() { n.cluster = another })
	r.awaitReadiness(t, false, another)

	requireOtherCluster := func(err error) {
		t.Helper()
		require.Equal(t, apierr.ReasonOtherCluster, apierr.ReasonOf(err), "%v", err)
		require.ErrorContains(t, err, uuid)
		require.ErrorContains(t, err, another)
	}
	_, err = tail.Recv()
	requireOtherCluster(err)
	requireOtherCluster(cc.Invoke(ctx, "/test.Other/Echo", text("x"), text("")))
}

func TestLivenessFailsWhileAnotherClusterReplacesOurs(t *testing.T) {
	n, r, _ := startAndDial(t)
	r.awaitReadiness(t, true, "")
	const another = "00000000-6c3e-4b53-9d0c-0e8f5b8f1a11"
	n.updateView(func() { n.cluster = another })
	r.awaitReadiness(t, false, another)
	code, body := get(t, r.AdminAddr(), "/healthz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, "the nodes now form cluster "+another)

	n.updateView(func() { n.cluster = uuid })
	r.awaitReadiness(t, true, "")
	code, _ = get(t, r.AdminAddr(), "/healthz")
	require.Equal(t, http.StatusOK, code)
}

func TestAPinnedProxyWaitsForItsCluster(t *testing.T) {
	const pinned = "00000000-6c3e-4b53-9d0c-0e8f5b8f1a11"
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	c := conf(t, ca, n)
	c.ClusterID = strings.ToUpper(pinned)
	r := run(t, c)
	r.awaitReadiness(t, false, "cluster_id pins this proxy to "+pinned)
	n.updateView(func() { n.cluster = pinned })
	r.awaitReadiness(t, true, "")

	n.updateView(func() { n.cluster = uuid })
	r.awaitReadiness(t, false, uuid)
	code, _ := get(t, r.AdminAddr(), "/healthz")
	require.Equal(t, http.StatusOK, code, "a restart would not help")
}
