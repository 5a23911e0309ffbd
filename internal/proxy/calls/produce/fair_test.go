package produce_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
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
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// batches returns how many batches the proxy has made.
func batches(p *forwardtest.Proxy) int {
	series, err := testutil.FindSeries(p.Registry, "logproxy_forward_batch_records")
	if err != nil {
		return -1
	}
	return int(series[0].GetHistogram().GetSampleCount())
}

// batchOf returns the number of the batch that the record at offset came with.
func batchOf(c *forwardtest.Cluster, offset uint64) int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	for i, n := range c.Batches {
		if offset < uint64(n) {
			return i
		}
		offset -= uint64(n)
	}
	return -1
}

// flood opens a ProduceStream and sends n records of size bytes that begin with name.
func flood(t *testing.T, client logv1.LogClient, name string, n, size int) logv1.Log_ProduceStreamClient {
	s, err := client.ProduceStream(forwardtest.Context(t, 60*time.Second))
	require.NoError(t, err)
	v := name + strings.Repeat("x", size-len(name))
	for range n {
		require.NoError(t, s.Send(forwardtest.Request(v)))
	}
	return s
}

// withLongTimeouts sets timeouts for tests whose leader makes clients wait.
func withLongTimeouts(cfg *forward.Config) {
	cfg.Produce.AckTimeout, cfg.Relay.HoldTimeout = time.Hour, time.Hour
}

func awaitHeld(t *testing.T, p *forwardtest.Proxy, n int) {
	t.Helper()
	p.AwaitMetric(t, "produce_records_held", float64(n))
}

// However much other clients have queued, a light client's record is in the next batch. If the window has free capacity, the
// record is sent at once. Heavy clients leave capacity for three batches in the window. (../DESIGN.md X17)
func TestALightClientGoesIntoTheNextBatch(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		step := make(chan struct{})
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { <-step; return nil }
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { withLongTimeouts(cfg); cfg.Produce.BatchBytes = 4 << 10 })
		require.Equal(t, 0, batches(p))

		// Three streams and 200 unary calls on a connection of their own.
		const streams, each, calls = 3, 900, 200
		for i := range streams {
			flood(t, p.NewClient(), fmt.Sprint("flood", i), each, 100)
		}
		unary := p.NewClient()
		for range calls {
			go func() { _, _ = unary.Produce(context.Background(), forwardtest.Request(strings.Repeat("u", 100))) }()
		}
		synctest.Wait()
		// The flood has two batches in flight, or more if its clients still count as light at their first batch.
		const window = 5
		for range window - batches(p) {
			filler := p.NewClient()
			go func() { _, _ = filler.Produce(context.Background(), forwardtest.Request("filler")) }()
			synctest.Wait()
		}
		require.Equal(t, window, batches(p))

		light, other := p.NewClient(), p.NewClient()
		stepped := 0
		for i := range 6 {
			made := batches(p)
			got := make(chan uint64, 2)
			for _, client := range []logv1.LogClient{light, other} {
				go func() {
					resp, err := client.Produce(context.Background(), forwardtest.Request(fmt.Sprint("light", i)))
					if err != nil {
						t.Errorf("light client: %v", err)
					}
					got <- resp.GetOffset()
				}()
				synctest.Wait()
			}
			sent := batches(p)
			if i == 0 {
				require.Equal(t, made, sent, "the window is full")
			} else {
				require.Equal(t, made+2, sent, "each light record is sent at once")
			}
			for len(got) < 2 {
				step <- struct{}{}
				stepped++
				synctest.Wait()
			}
			require.Equal(t, made, batchOf(c, <-got))
			require.Equal(t, max(made, sent-1), batchOf(c, <-got))
			require.Equal(t, stepped+2, batches(p), "the flood has two batches in flight")
		}
		close(step)
	})
}

// Every client gets the same number of bytes in each batch for as long as it has waiting
// records, whatever their size and number. (../DESIGN.md X17)
func TestABatchIsSharedEvenly(t *testing.T) {
	const batch, each = 32 << 10, 240 << 10
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.BatchBytes, cfg.Produce.HoldRecords = batch, 1<<16 })
	sizes := map[byte]int{'a': 100, 'b': 1000, 'c': 4000}
	total := 0
	for name, size := range sizes {
		flood(t, p.NewClient(), string(name), each/size, size)
		total += each / size
	}
	awaitHeld(t, p, total)
	c.Lead("a")
	awaitHeld(t, p, 0)
	vs := c.Values()
	served := map[byte]int{}
	var shared int
	for _, n := range c.Batches {
		got := map[byte]int{}
		for _, v := range vs[:n] {
			// Framing counts towards a client's share, and adds a few percent to the smallest records.
			got[v[0]] += record.SizeInBatch(proto.Size(forwardtest.Request(v).GetRecord()))
		}
		vs = vs[n:]
		for name := range sizes {
			served[name] += got[name]
		}
		if max(served['a'], served['b'], served['c']) > each-batch {
			break // from here on, some clients have no waiting records
		}
		shared++
		for name, size := range sizes {
			// The tolerance allows for one record more or less at either end of the batch, and for the bytes that the
			// proxy charges to a client in one step.
			require.InDelta(t, (got['a']+got['b']+got['c'])/len(sizes), got[name], float64(2*4000+size+1024), "client %c", name)
			require.InDelta(t, served['a'], served[name], float64(4000+size+2*1024), "client %c in all", name)
		}
	}
	require.GreaterOrEqual(t, shared, 6, "batches grow up to four times")
}

// Records with a request id travel in parts of their own, so their clients share the parts
// evenly. A flood of such records costs another client one batch.
func TestAFloodOfRequestIDs(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	step := make(chan struct{})
	c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { <-step; return nil }
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { withLongTimeouts(cfg); cfg.Produce.HoldRecords = 65536 })
	flooder := p.NewClient()
	const calls = 10 * record.MaxParts
	for i := range calls {
		go func() {
			ctx := metadata.AppendToOutgoingContext(context.Background(), "logd-request-id", fmt.Sprint(i))
			_, _ = flooder.Produce(ctx, forwardtest.Request("x"))
		}()
	}
	awaitHeld(t, p, calls)
	got := make(chan uint64, 1) // can buffer the one result
	light := p.NewClient()
	go func() {
		resp, err := light.Produce(forwardtest.Context(t, 60*time.Second, "logd-request-id", "light"), forwardtest.Request("light"))
		if err != nil {
			t.Error(err)
		}
		got <- resp.GetOffset()
	}()
	awaitHeld(t, p, calls+1)
	close(step)
	require.LessOrEqual(t, batchOf(c, <-got), 7)
}

// The proxy holds at most as much for one client as it still has free, so a single client can fill only half of the
// capacity, and other clients find capacity. (../DESIGN.md X19)
func TestAClientIsLimitedToItsShare(t *testing.T) {
	for name, tc := range map[string]struct {
		edit func(*forward.Config)
		size int
	}{
		"of records": {func(cfg *forward.Config) { cfg.Produce.HoldRecords = 12 }, 10},
		// A record counts as its encoded size plus 256 bytes.
		"of bytes": {func(cfg *forward.Config) { cfg.Produce.HoldBytes = 12 * (1000 + 3 + 256) }, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			p := forwardtest.NewProxy(t, c, tc.edit)
			v := strings.Repeat("x", tc.size)
			held := 0
			fill := func(client logv1.LogClient, want int) {
				t.Helper()
				for range want {
					go func() { _, _ = client.Produce(context.Background(), forwardtest.Request(v)) }()
					held++
					awaitHeld(t, p, held)
				}
				var trailer metadata.MD
				_, err := client.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request(v), grpc.Trailer(&trailer))
				forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
				require.Equal(t, codes.ResourceExhausted, status.Code(err))
				require.ErrorContains(t, err, "this client has too many produces waiting")
				require.Equal(t, []string{"250"}, trailer["grpc-retry-pushback-ms"])
			}
			first, second, third := p.NewClient(), p.NewClient(), p.NewClient()
			fill(first, 6) // half
			fill(second, 3)
			fill(third, 2)
			fill(first, 0)
			// A stream counts as a separate client, and its records wait for capacity.
			s, err := first.ProduceStream(forwardtest.Context(t, 60*time.Second))
			require.NoError(t, err)
			for range 40 {
				require.NoError(t, s.Send(forwardtest.Request(v)))
			}
			awaitHeld(t, p, 12)
			_, err = third.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request(v))
			forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
			require.ErrorContains(t, err, "the proxy has reached its limit")
			c.Lead("a")
			for range 40 {
				_, err := s.Recv()
				require.NoError(t, err)
			}
			awaitHeld(t, p, 0)
			require.Zero(t, p.Metric("produce_bytes_held"))
			require.Len(t, c.Values(), 6+3+2+40)
		})
	}
}

// Streams can be made to wait and unary calls cannot, so streams leave half of the proxy's capacity to unary calls.
// (../DESIGN.md X19)
func TestStreamsLeaveCapacityForCalls(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { withLongTimeouts(cfg); cfg.Produce.HoldRecords = 24 })
	var streams []logv1.Log_ProduceStreamClient
	for i, held := range []int{6, 6 + 3, 6 + 3 + 2, 6 + 3 + 2 + 1, 12, 12} {
		streams = append(streams, flood(t, p.NewClient(), fmt.Sprint(i), 30, 10))
		awaitHeld(t, p, held)
	}
	var calls []<-chan error
	for i := range 12 {
		got, client := make(chan error, 1), p.NewClient()
		go func() { _, err := client.Produce(context.Background(), forwardtest.Request("call")); got <- err }()
		calls = append(calls, got)
		awaitHeld(t, p, 12+i+1)
	}
	_, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("call"))
	forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
	c.Lead("a")
	for _, got := range calls {
		require.NoError(t, <-got)
	}
	for _, s := range streams {
		for range 30 {
			_, err := s.Recv()
			require.NoError(t, err)
		}
	}
	awaitHeld(t, p, 0)
}

// While a light client is active, batches are small, since its next record waits for all batches in flight. A heavy
// client gets large batches when it is alone again, or when the other clients hold as much as it does.
// (../DESIGN.md X17)
func TestBatchesAreSmallBesideLightClients(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.StreamRecords, cfg.Produce.StreamBytes = 1<<20, 1<<30 })
		var largest int
		c.Nodes["a"].OnAppend = func(r *nodev1.AppendRequest) error {
			largest = max(largest, len(r.Parts[0].Records))
			return nil
		}
		send := func(floods int, withLight bool) (largestBatch int) {
			c.Lead("") // so that the proxy holds all records of the flood
			synctest.Wait()
			largest = 0
			var ss []logv1.Log_ProduceStreamClient
			for range floods {
				ss = append(ss, flood(t, p.NewClient(), "flood", 500, 1000))
			}
			synctest.Wait()
			if withLight {
				go func() { _, _ = p.Produce(context.Background(), forwardtest.Request("light")) }()
			} else {
				time.Sleep(time.Second) // the proxy remembers the last light client for this long
			}
			synctest.Wait()
			c.Lead("a")
			for _, s := range ss {
				for range 500 {
					_, err := s.Recv()
					require.NoError(t, err)
				}
			}
			return largest
		}
		require.Greater(t, send(1, false), 200<<10)
		require.LessOrEqual(t, send(1, true), 64<<10)
		require.LessOrEqual(t, send(1, true), 64<<10)
		require.Greater(t, send(1, false), 200<<10)
		require.Greater(t, send(3, false), 200<<10)
		require.LessOrEqual(t, send(3, true), 64<<10)
	})
}
