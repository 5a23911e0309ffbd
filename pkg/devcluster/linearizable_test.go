package devcluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// nodeClient returns a client of one node, without a proxy and therefore without a session.
func nodeClient(t *testing.T, c *devcluster.Cluster, n *devcluster.Node) logv1.LogClient {
	t.Helper()
	return logv1.NewLogClient(dialNode(t, c, n, tlsconf.RoleClient))
}

// A linearizable read on a lagging follower sees a record as soon as it is acknowledged to another
// client. An ordinary read there shows that the follower lags.
func TestLinearizableReadOnALaggingFollower(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	lead := leader(t, c)
	var follower *devcluster.Node
	for _, n := range c.Nodes() {
		if n != lead {
			follower = n
		}
	}
	writer, reader, atLeader := proxyClient(t, c), nodeClient(t, c, follower), nodeClient(t, c, lead)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	// linear makes a linearizable read, and repeats it while the node returns NOT_LEADER or BEHIND. The node must never
	// report that an existing record is missing.
	repeated := 0
	linear := func(from logv1.LogClient, off uint64) (*logv1.ConsumeResponse, error) {
		for again := 0; ; again = 1 {
			resp, err := from.Consume(ctx, &logv1.ConsumeRequest{Offset: off, Linearizable: true}, grpc.WaitForReady(true))
			if reason := apierr.ReasonOf(err); reason != apierr.ReasonNotLeader && reason != apierr.ReasonBehind {
				repeated += again
				return resp, err
			}
		}
	}
	produce(t, writer, 1)
	_, err := linear(reader, 0)
	require.NoError(t, err)

	follower.Lag(150 * time.Millisecond)
	defer follower.Lag(0)
	stale, rounds := 0, 12
	for range rounds {
		off := produce(t, writer, 1)[0]
		_, err := reader.Consume(ctx, &logv1.ConsumeRequest{Offset: off})
		if err != nil {
			require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(err), "%v", err)
			stale++
		}
		off = produce(t, writer, 1)[0]
		for _, from := range []logv1.LogClient{reader, atLeader, writer} {
			resp, err := linear(from, off)
			require.NoError(t, err)
			require.Equal(t, off, resp.GetRecord().GetOffset())
		}
		// The follower may also report the end of the log, since it has asked the leader.
		_, err = linear(reader, off+1)
		require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(err), "%v", err)
	}
	t.Logf("%d of %d ordinary reads found the follower behind", stale, rounds)
	require.Less(t, repeated, rounds, "linearizable reads wait out the lag, unless the machine stalls")
	require.Positive(t, stale, "the test needs a follower that lags")

	// The follower also finds the next leader.
	require.NoError(t, lead.Kill())
	next := leader(t, c)
	require.NotEqual(t, lead, next)
	off := produce(t, writer, 1)[0]
	resp, err := linear(reader, off)
	require.NoError(t, err)
	require.Equal(t, off, resp.GetRecord().GetOffset())
}
