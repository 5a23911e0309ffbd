package consume_test

import (
	"fmt"
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestConsume(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(10)
		p := forwardtest.NewProxy(t, c, nil)
		for i := range uint64(10) {
			var hdr metadata.MD
			resp, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{Offset: i}, grpc.Header(&hdr))
			require.NoError(t, err)
			want := &logv1.ConsumeResponse{Record: &logv1.Record{Value: []byte(fmt.Sprint("v", i)), Offset: i}}
			require.True(t, proto.Equal(want, resp), "%v", resp)
			require.Equal(t, []string{forwardtest.ClusterID + ":10"}, hdr["logd-position"]) // the first read asked the leader
		}
		require.Len(t, c.Nodes["a"].Fetches, 1, "the leader is asked only for its position")
		require.EqualValues(t, uint64(math.MaxUint64), c.Nodes["a"].Fetches[0].MinPosition)
		require.Len(t, c.Nodes["b"].Fetches, 5)
		require.Len(t, c.Nodes["c"].Fetches, 5)
		require.EqualValues(t, 1, p.Metric("session_asks_total"))
		require.Equal(t, []string{"local"}, c.Nodes["b"].Metadata[0]["logd-original-principal"])
		require.Equal(t, []string{forwardtest.ClusterID}, c.Nodes["b"].Metadata[0]["logd-cluster"])
	})
}

// An offset that a client writes into its record does not reach consumers. The log's offset is encoded after it, and
// the last value of a protobuf field wins.
func TestConsumeOverridesAStoredOffset(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	_, err := p.Produce(forwardtest.Context(t, 5*time.Second), &logv1.ProduceRequest{Record: &logv1.Record{
		Value: []byte("x"), Offset: 99, Key: []byte("k"), Headers: []*logv1.Header{{Key: "h", Value: []byte("1")}}, Timestamp: 5}})
	require.NoError(t, err)
	resp, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	require.True(t, proto.Equal(&logv1.Record{Value: []byte("x"), Key: []byte("k"),
		Headers: []*logv1.Header{{Key: "h", Value: []byte("1")}}, Timestamp: 5}, resp.Record), "%v", resp)
}

func TestConsumeOutsideTheLog(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(10)
	c.Lowest = 3
	p := forwardtest.NewProxy(t, c, nil)
	for _, offset := range []uint64{0, 2, 10, 11, math.MaxUint64} {
		_, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{Offset: offset})
		forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
		info, _ := apierr.From(err)
		require.Equal(t, strconv.FormatUint(offset, 10), info.Metadata[apierr.KeyOffset])
	}
	s, err := p.ConsumeStream(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{Offset: 11})
	require.NoError(t, err)
	_, err = s.Recv()
	forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
}

func TestConsumeRetriesOnAnotherNode(t *testing.T) {
	for name, broken := range map[string]func(n *forwardtest.Node){
		"dead":   func(n *forwardtest.Node) { n.Kill() },
		"frozen": func(n *forwardtest.Node) { n.Freeze() },
		"drains": func(n *forwardtest.Node) { n.OnFetch = func(*nodev1.FetchRequest) error { return apierr.Draining{} } },
		"corrupt": func(n *forwardtest.Node) {
			n.OnFetch = func(*nodev1.FetchRequest) error { return status.Error(codes.DataLoss, "") }
		},
	} {
		forwardtest.Run(t, name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a", "b", "c")
			c.Lead("a")
			c.Fill(5)
			broken(c.Nodes["b"])
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.AttemptTimeout = 100 * time.Millisecond })
			for range 4 {
				_, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{Offset: 2})
				require.NoError(t, err)
			}
		})
	}
}

// A node with one corrupt range goes on serving the others, and no client sees an error.
func TestACorruptRangeIsReadElsewhere(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(10)
		for _, id := range []string{"b", "c"} {
			c.Nodes[id].OnFetch = func(req *nodev1.FetchRequest) error {
				if req.GetOffset() < 5 {
					return apierr.Corrupt{}
				}
				return nil
			}
		}
		p := forwardtest.NewProxy(t, c, nil)
		for i := range uint64(10) {
			resp, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{Offset: i})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint("v", i), string(resp.GetRecord().GetValue()))
		}
		s, err := p.ConsumeStream(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		forwardtest.Expect(t, s, 0, 10)
		_, failed := p.Hints.All()
		require.Empty(t, failed, "no node is ejected")
	})
}

func TestConsumeWaitsForANode(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Fill(1)
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Consume(forwardtest.Context(t, 5*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		c.Nodes["a"].Kill()
		got := make(chan error, 1)
		ctx := forwardtest.Context(t, 20*time.Second)
		go func() { _, err := p.Consume(ctx, &logv1.ConsumeRequest{}); got <- err }()
		require.Eventually(t, func() bool { _, failed := p.Hints.All(); return len(failed) > 0 }, 10*time.Second, time.Millisecond)
		c.Nodes["a"].Revive()
		require.NoError(t, <-got)

		c.Nodes["a"].Kill()
		_, err = p.Consume(forwardtest.Context(t, 3*time.Second), &logv1.ConsumeRequest{})
		forwardtest.RequireReason(t, apierr.ReasonNotRead, err)
	})
}

func TestGetOffsets(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b", "c")
	c.Lead("a")
	c.Fill(10)
	c.Nodes["b"].Lag = 2
	p := forwardtest.NewProxy(t, c, nil)
	resp, err := p.GetOffsets(forwardtest.Context(t, 5*time.Second), &logv1.GetOffsetsRequest{Time: proto.Int64(7)})
	require.NoError(t, err)
	require.True(t, proto.Equal(&logv1.GetOffsetsResponse{Next: 10, AtTime: proto.Uint64(5)}, resp), "%v", resp)
	// Without a leader a follower responds, but not a follower that lags behind the previous response.
	c.Lead("")
	c.Nodes["a"].Kill()
	for range 4 {
		resp, err = p.GetOffsets(forwardtest.Context(t, 5*time.Second), &logv1.GetOffsetsRequest{})
		require.NoError(t, err)
		require.EqualValues(t, 10, resp.Next)
		require.Nil(t, resp.AtTime)
	}
}

// The proxy's own reads take the same path as a client's Consume. They belong to no session, so the positions that they
// see do not make clients wait.
func TestInternalReadsBelongToNoSession(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	require.NoError(t, <-forwardtest.ProduceAsync(t, p, "x"))
	rec, err := p.Forwarder.Reads.Read(forwardtest.Context(t, 20*time.Second), "me", 0)
	require.NoError(t, err)
	require.Equal(t, "x", string(rec.GetValue()))
	require.Zero(t, rec.GetOffset())
	require.Zero(t, p.Metric("sessions"))
	_, err = p.Forwarder.Reads.Read(forwardtest.Context(t, 20*time.Second), "me", 7)
	forwardtest.RequireReason(t, "OFFSET_OUT_OF_RANGE", err)
}

func TestAReadEndsWhenEveryNodeStaysCorrupt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(1)
		for _, n := range c.Nodes {
			n.OnFetch = func(req *nodev1.FetchRequest) error {
				if req.GetMinPosition() <= 1 { // not the request for the leader's position
					return apierr.Corrupt{}
				}
				return nil
			}
		}
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Consume(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{})
		require.Equal(t, codes.DataLoss, status.Code(err), "%v", err)
		s, err := p.ConsumeStream(forwardtest.Context(t, time.Minute), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		_, err = s.Recv()
		require.Equal(t, codes.DataLoss, status.Code(err), "%v", err)
	})
}
