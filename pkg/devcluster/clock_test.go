package devcluster_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// skewedClock is a clock that is off by the stored duration.
type skewedClock struct{ atomic.Int64 }

func (s *skewedClock) now() time.Time { return time.Now().Add(time.Duration(s.Load())) }

// dialNode returns a direct connection to a node.
func dialNode(t *testing.T, c *devcluster.Cluster, n *devcluster.Node, role tlsconf.Role) *grpc.ClientConn {
	t.Helper()
	return tlstest.DialNode(t, c.Files(role), n.Addr(), n.Name)
}

// makeLeader makes n the leader.
func makeLeader(t *testing.T, c *devcluster.Cluster, n *devcluster.Node) {
	t.Helper()
	testutil.Eventually(t, timeout, func() error {
		at := c.Leader()
		switch {
		case at == nil:
			return fmt.Errorf("no leader")
		case at == n:
			return nil
		}
		_, err := nodev1.NewNodeClient(dialNode(t, c, at, tlsconf.RoleAdmin)).
			TransferLeadership(t.Context(), &nodev1.TransferLeadershipRequest{TargetId: n.Agent().ID()})
		if err == nil && c.Leader() != n {
			err = fmt.Errorf("%s does not lead yet", n.Name)
		}
		return err
	})
}

// One node's clock is an hour behind while it follows and while it leads, and is then corrected. Records
// get the majority's time. Every record is acknowledged at the next offset, all nodes have the same records,
// and offsets by time stay in order.
func TestClockAnHourBack(t *testing.T) {
	t.Parallel()
	const behind = "node2"
	clock := new(skewedClock)
	// The long heartbeat keeps a busy machine from causing an election, after which another node would stamp records.
	c := start(t, devcluster.Options{Heartbeat: 3 * time.Second, Clocks: map[string]func() time.Time{behind: clock.now}})
	slow, other := c.Node(behind), c.Node("node1")
	log := proxyClient(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	const perPhase = 20
	next := uint64(0)
	produce := func(phase string) (began time.Time) {
		began = time.Now()
		for range perPhase {
			resp, err := log.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: fmt.Append(nil, phase, next)}})
			require.NoError(t, err, phase)
			require.Equal(t, next, resp.GetOffset(), phase)
			next++
		}
		return began
	}
	makeLeader(t, c, other)
	first := produce("before ")
	clock.Store(int64(-time.Hour))
	produce("follower ")
	makeLeader(t, c, slow)
	produce("leader ")
	clock.Store(0)
	corrected := produce("again ")
	makeLeader(t, c, other)
	produce("after ")

	// at waits until a node has all records, and returns the offset that it finds for the given time.
	at := func(n *devcluster.Node, when time.Time) uint64 {
		ns, log := when.UnixNano(), logv1.NewLogClient(dialNode(t, c, n, tlsconf.RoleClient))
		var resp *logv1.GetOffsetsResponse
		testutil.Eventually(t, timeout, func() (err error) {
			resp, err = log.GetOffsets(ctx, &logv1.GetOffsetsRequest{Time: &ns})
			if err == nil && resp.GetNext() < next {
				err = fmt.Errorf("%s has %d of %d", n.Name, resp.GetNext(), next)
			}
			return err
		})
		require.Equal(t, next, resp.GetNext())
		return resp.GetAtTime()
	}
	check := func() {
		for _, n := range c.Nodes() {
			require.Zero(t, at(n, first.Add(-2*time.Hour)), n.Name)
			require.Zero(t, at(n, first.Add(-30*time.Minute)), "%s: timestamps that go backwards do not hide earlier records", n.Name)
			require.Equal(t, uint64(3*perPhase), at(n, corrected), n.Name)
			require.Equal(t, next, at(n, time.Now().Add(time.Hour)), n.Name)

			stream, err := logv1.NewLogClient(dialNode(t, c, n, tlsconf.RoleClient)).ConsumeStream(ctx, &logv1.ConsumeRequest{})
			require.NoError(t, err)
			for off := range next {
				resp, err := stream.Recv()
				require.NoError(t, err)
				rec := resp.GetRecord()
				require.Equal(t, off, rec.GetOffset())
				phase := []string{"before ", "follower ", "leader ", "again ", "after "}[off/perPhase]
				require.Equal(t, fmt.Sprint(phase, off), string(rec.GetValue()), n.Name)
				require.WithinDuration(t, first, time.Unix(0, rec.GetTimestamp()), 30*time.Minute, "%s: offset %d", n.Name, off)
			}
		}
	}
	check()
	for _, n := range c.Nodes() {
		require.NoError(t, n.Kill())
	}
	clock.Store(int64(-time.Hour)) // after the restart the clock is behind again
	for _, n := range c.Nodes() {
		require.NoError(t, n.Revive())
	}
	leader(t, c)
	check()
	makeLeader(t, c, slow)
	produce("")
}
