package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// TestProduceSim runs clients of every kind and leaders that fail in every way, in virtual time
// and from many seeds. What a client was told is true, each record is in the log at most once,
// and a client's records are in its order. PRODUCE_SEED repeats one seed. (../DESIGN.md X10–X14,
// X21)
func TestProduceSim(t *testing.T) {
	suite.Join(t, "heavy")
	runSeeds(t, simulate, "acknowledged", string(apierr.ReasonNotSent), string(apierr.ReasonOutcomeUnknown), string(apierr.ReasonRequestIDReused), "resent", "duplicates")
}

// clientOutcomes collects the outcomes that clients got for their records.
type clientOutcomes struct {
	mu      sync.Mutex
	offsets map[string]uint64 // the offset of each acknowledged record
	absent  map[string]bool   // the records that were certainly not sent
	counts  map[string]int    // the number of outcomes of each kind
}

func (o *clientOutcomes) note(v string, offset uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	reason := apierr.ReasonOf(err)
	switch {
	case err == nil:
		o.offsets[v] = offset
		o.counts["acknowledged"]++
		return
	case reason == apierr.ReasonNotSent, reason == apierr.ReasonOverloaded, reason == apierr.ReasonRequestIDReused:
		o.absent[v] = true
	}
	if reason == "" {
		reason = "cancelled, or too late"
	}
	o.counts[string(reason)]++
}

func simulate(t *testing.T, seed uint64, counts map[string]int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	c, p := newSim(t, rng)
	outcomes := &clientOutcomes{offsets: map[string]uint64{}, absent: map[string]bool{}, counts: counts}
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for i := range 30 {
		client := p.NewClient()
		rng := rand.New(rand.NewPCG(seed, uint64(i)+1))
		pause := func() { time.Sleep(randomDuration(rng, 500*time.Millisecond)) }
		value := func(n int) string { return fmt.Sprintf("%d-%d %s", i, n, strings.Repeat("x", rng.IntN(200))) }
		if i%3 > 0 {
			wg.Go(func() {
				for n := 0; ctx.Err() == nil; n++ {
					call, cancel := context.Background(), context.CancelFunc(func() {})
					if i%4 == 1 { // every third record reuses the request id of the previous one
						call = metadata.AppendToOutgoingContext(call, "logd-request-id", fmt.Sprint(i, "-", n-n%3/2))
					}
					switch i % 5 {
					case 0:
						call, cancel = context.WithTimeout(call, randomDuration(rng, 3*time.Second))
					case 1:
						call, cancel = context.WithCancel(call)
						time.AfterFunc(randomDuration(rng, 2*time.Second), cancel)
					}
					v := value(n)
					resp, err := client.Produce(call, forwardtest.Request(v))
					outcomes.note(v, resp.GetOffset(), err)
					cancel()
					pause()
				}
			})
			continue
		}
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; {
				call, cancel := context.WithCancel(context.Background())
				s, err := client.ProduceStream(call)
				if err != nil {
					cancel()
					continue
				}
				var sent []string
				for range 1 + rng.IntN(40) {
					v := value(n)
					if s.Send(forwardtest.Request(v)) != nil {
						break
					}
					sent = append(sent, v)
					n++
					if rng.IntN(4) == 0 {
						pause()
					}
				}
				if rng.IntN(4) == 0 {
					cancel()
				}
				_ = s.CloseSend()
				for k := 0; ; k++ {
					resp, err := s.Recv()
					if errors.Is(err, io.EOF) {
						if k != len(sent) {
							t.Errorf("stream of client %d ended after %d of %d", i, k, len(sent))
						}
						break
					}
					if err == nil {
						outcomes.note(sent[k], resp.Offset, nil)
						continue
					}
					for ; k < len(sent); k++ { // NOT_SENT applies to all later records too
						outcomes.note(sent[k], 0, err)
						if apierr.ReasonOf(err) != apierr.ReasonNotSent {
							break
						}
					}
					break
				}
				cancel()
				pause()
			}
		})
	}

	injectFaults(c, p, rng)
	stop()
	wg.Wait()
	finishSim(t, p, counts)
	last := map[string]int{}
	seen := map[string]bool{}
	for offset, v := range c.Values() {
		require.False(t, seen[v], "%s is in the log twice", v)
		seen[v] = true
		require.False(t, outcomes.absent[v], "%s is at %d, and its client was told that it was not sent", v, offset)
		if offsets, ok := outcomes.offsets[v]; ok {
			require.EqualValues(t, offsets, offset, v)
		}
		clientID, rest, _ := strings.Cut(v, "-")
		num, _, _ := strings.Cut(rest, " ")
		k, err := strconv.Atoi(num)
		require.NoError(t, err)
		require.Greater(t, k+1, last[clientID], "order of client %s", clientID)
		last[clientID] = k + 1
	}
	for v, offset := range outcomes.offsets {
		require.True(t, seen[v], "%s was acknowledged at %d and is lost", v, offset)
	}
}

func randomDuration(rng *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(d)))
}

// runSeeds runs simulate from five seeds, and from further ones until the runs have counted each of the wanted events.
// Some events are rare: a run has about one duplicate.
func runSeeds(t *testing.T, simulate func(t *testing.T, seed uint64, counts map[string]int), wanted ...string) {
	first, runs := uint64(time.Now().UnixNano()), uint64(20)
	if s := os.Getenv("PRODUCE_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		require.NoError(t, err)
		first, runs = n, 1
	}
	counts := map[string]int{}
	isMissing := func(what string) bool { return counts[what] == 0 }
	for seed := first; seed < first+runs && (seed < first+5 || slices.ContainsFunc(wanted, isMissing)); seed++ {
		testutil.Bubble(t, func(t *testing.T) { simulate(t, seed, counts) })
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Log(counts)
	for _, what := range wanted {
		require.Positive(t, counts[what], what)
	}
}

// newSim returns three nodes and a proxy with random settings.
func newSim(t *testing.T, rng *rand.Rand) (*forwardtest.Cluster, *forwardtest.Proxy) {
	ids := []string{"a", "b", "c"}
	c := forwardtest.NewCluster(t, ids...)
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Produce.BatchBytes = 200 + rng.IntN(2000)
		cfg.Relay.HoldTimeout = time.Duration(1+rng.IntN(4)) * time.Second
		cfg.Produce.AckTimeout = time.Duration(200+rng.IntN(1500)) * time.Millisecond
		cfg.Produce.IdleTimeout = time.Duration(1+rng.IntN(10)) * time.Second
		cfg.Produce.HoldRecords = 50 + rng.IntN(500)
	})
	return c, p
}

// injectFaults makes leaders fail for about a minute, and then restores all nodes.
func injectFaults(c *forwardtest.Cluster, p *forwardtest.Proxy, rng *rand.Rand) {
	ids := c.Order
	for range 25 {
		time.Sleep(randomDuration(rng, 2*time.Second))
		n := c.Nodes[ids[rng.IntN(3)]]
		c.Mu.Lock()
		if leader := c.Nodes[c.Leader]; leader != nil && rng.IntN(4) > 0 {
			n = leader
		}
		c.Mu.Unlock()
		failBriefly := func(err error) func(*nodev1.AppendRequest) error {
			var mu sync.Mutex
			left := 1 + rng.IntN(3)
			return func(*nodev1.AppendRequest) error {
				mu.Lock()
				defer mu.Unlock()
				left--
				if left < 0 {
					return nil
				}
				return err
			}
		}
		errs := []error{forwardtest.ErrCut, apierr.OutcomeUnknown{}}
		refusals := []error{apierr.Draining{}, apierr.Overloaded{RetryAfter: randomDuration(rng, 2*time.Second)}, apierr.NotLeader{Term: 1}, apierr.NotLeader{Leader: "b", Term: 99}}
		switch rng.IntN(9) {
		case 0:
			n.Kill()
		case 1:
			n.Freeze()
		case 2:
			n.Set(func() { n.OnAcked = failBriefly(errs[rng.IntN(2)]) })
		case 3:
			n.Set(func() { n.OnAppend = failBriefly(errs[rng.IntN(2)]) })
		case 4:
			n.Set(func() { n.OnAppend = failBriefly(refusals[rng.IntN(4)]) })
		case 5:
			c.Elect("") // the proxy is not told
		case 6:
			c.Lead("")
		case 7:
			forgetProducersUnless(c, p.Forwarder.Produces.IsFirstInDoubt)
		case 8:
			c.Elect(ids[rng.IntN(3)])
		}
		time.Sleep(randomDuration(rng, 3*time.Second))
		if rng.IntN(3) > 0 {
			c.Lead(ids[rng.IntN(3)])
		}
		n.Thaw()
		n.Revive()
		if rng.IntN(2) == 0 {
			n.Set(func() { n.OnAppend, n.OnAcked = nil, nil })
		}
	}
	for _, n := range c.Nodes {
		n.Thaw()
		n.Revive()
		n.Set(func() { n.OnAppend, n.OnAcked = nil, nil })
	}
	c.Lead("a")
}

// finishSim checks that the proxy holds nothing after its clients have stopped.
func finishSim(t *testing.T, p *forwardtest.Proxy, counts map[string]int) {
	time.Sleep(20 * time.Second) // the batches of clients that have gone get their outcome
	synctest.Wait()

	require.Zero(t, p.Metric("produce_records_held"))
	require.Zero(t, p.Metric("produce_bytes_held"))
	counts["resent"] += int(p.Metric("batches_resent_total"))
	counts["duplicates"] += int(p.Metric("batches_duplicate_total"))
}
