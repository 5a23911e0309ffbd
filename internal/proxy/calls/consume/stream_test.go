package consume_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestConsumeStream(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, nil)
		s, err := p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		_, err = s.Header() // at once, on an empty log
		require.NoError(t, err)
		c.Fill(100)
		forwardtest.Expect(t, s, 0, 100)
		c.Fill(1)
		forwardtest.Expect(t, s, 100, 1)
		s, err = p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 44})
		require.NoError(t, err)
		forwardtest.Expect(t, s, 44, 57)
		require.Zero(t, p.Metric("stream_resumes_total"))
	})
}

// A stream survives the failure of its node, at any point within a batch. (../DESIGN.md X27; P8)
func TestConsumeStreamResumes(t *testing.T) {
	for name, disrupt := range map[string]func(n *forwardtest.Node){
		"the node dies":         func(n *forwardtest.Node) { n.Kill() },
		"the node falls silent": func(n *forwardtest.Node) { n.Freeze() },
		"the node sends no heartbeat": func(n *forwardtest.Node) {
			n.Set(func() { n.NoHeartbeat = true })
		},
		"the node closes the stream": func(n *forwardtest.Node) {
			n.Set(func() { n.OnBatch = func(*nodev1.Batch) *nodev1.Batch { return nil } })
		},
	} {
		forwardtest.Run(t, name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a", "b", "c")
			c.Lead("a")
			c.Fill(20)
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Consume.StallTimeout = 400 * time.Millisecond })
			s, err := p.ConsumeStream(forwardtest.Context(t, 30*time.Second), &logv1.ConsumeRequest{Offset: 1})
			require.NoError(t, err)
			forwardtest.Expect(t, s, 1, 19)
			at := 20
			for range 6 {
				synctest.Wait()
				source := servingNode(c)
				disrupt(source)
				if name == "the node sends no heartbeat" {
					require.Eventually(t, func() bool { return source.InFlight() == 0 }, 10*time.Second, time.Millisecond)
				}
				c.Fill(13)
				forwardtest.Expect(t, s, at, 13)
				at += 13
				source.Thaw()
				source.Revive()
				source.Set(func() { source.NoHeartbeat, source.OnBatch = false, nil })
			}
			require.GreaterOrEqual(t, p.Metric("stream_resumes_total"), 6.0)
			if name == "the node falls silent" {
				require.GreaterOrEqual(t, p.Metric("stream_stalls_total"), 6.0)
			}
		})
	}
}

// If a node does not continue at the expected offset, the stream ends with an error. No wrong record is delivered.
func TestPlantedWrongResumeIsCaught(t *testing.T) {
	for name, edit := range map[string]func(b *nodev1.Batch) *nodev1.Batch{
		"a gap":                      func(b *nodev1.Batch) *nodev1.Batch { b.FirstOffset += 1; return b },
		"a repetition":               func(b *nodev1.Batch) *nodev1.Batch { b.FirstOffset -= 7; return b },
		"an empty batch":             func(b *nodev1.Batch) *nodev1.Batch { b.Count, b.Records = 0, nil; return b },
		"fewer records than counted": func(b *nodev1.Batch) *nodev1.Batch { b.Count++; return b },
		"more records than counted":  func(b *nodev1.Batch) *nodev1.Batch { b.Count--; return b },
		"a truncated record":         func(b *nodev1.Batch) *nodev1.Batch { b.Records = b.Records[:len(b.Records)-1]; return b },
	} {
		forwardtest.Run(t, name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a", "b")
			c.Lead("a")
			c.Fill(21)
			p := forwardtest.NewProxy(t, c, nil)
			s, err := p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{})
			require.NoError(t, err)
			forwardtest.Expect(t, s, 0, 21)
			for _, n := range c.Nodes { // the stream reads from one of them
				n.Set(func() { n.OnBatch = edit })
			}
			c.Fill(7)
			for at := uint64(21); ; at++ {
				resp, err := s.Recv()
				if err != nil {
					forwardtest.RequireReason(t, apierr.ReasonResumeFailed, err)
					require.Equal(t, codes.DataLoss, status.Code(err))
					break
				}
				require.Equal(t, at, resp.Record.Offset)
				require.Equal(t, fmt.Sprint("v", at), string(resp.Record.Value))
			}
			require.EqualValues(t, 1, p.Metric("stream_resume_failed_total"))
		})
	}
}

func TestConsumeStreamSpreadsAndReleases(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(3)
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			cfg.Relay.Principal = forwardtest.PrincipalFromMetadata // streams of one principal would share a fetch
		})
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		for i := range 4 {
			s, err := p.ConsumeStream(metadata.AppendToOutgoingContext(ctx, "test-principal", strconv.Itoa(i)), &logv1.ConsumeRequest{})
			require.NoError(t, err)
			forwardtest.Expect(t, s, 0, 3)
		}
		require.EqualValues(t, 2, c.Nodes["b"].InFlight())
		require.EqualValues(t, 2, c.Nodes["c"].InFlight())
		cancel() // the cancellation reaches the nodes
		require.Eventually(t, func() bool { return c.Nodes["b"].InFlight()+c.Nodes["c"].InFlight() == 0 }, 10*time.Second, time.Millisecond)
	})
}

// While a client does not read, however long that lasts, no node reads further records for it. The proxy does not
// mistake the slow client for a stalled node. The test runs in virtual time.
func TestSlowConsumerBlocksNoOtherClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, nil)
		defer p.Stop()
		const size = 100 << 10
		c.FillBig(40, size)
		s := tailFrom(t, p, forwardtest.Context(t, time.Hour), 0)
		forwardtest.ExpectBig(t, s, 0, 1, size)
		for range 60 { // another client is served meanwhile
			time.Sleep(time.Second)
			_, err := p.Consume(forwardtest.Context(t, 10*time.Second), &logv1.ConsumeRequest{Offset: 39})
			require.NoError(t, err)
		}
		forwardtest.ExpectBig(t, s, 1, 39, size)
		require.Zero(t, p.Metric("stream_stalls_total"))
		require.Zero(t, p.Metric("stream_resumes_total"))
	})
}
