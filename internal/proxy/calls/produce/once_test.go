package produce_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// forgetProducers makes the log forget every producer, as a real log does when a producer's last batch is
// too old.
func forgetProducers(c *forwardtest.Cluster) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	clear(c.Producers)
}

// forgetProducersUnless is like forgetProducers, but does nothing if the callback returns true. No batch is appended
// between the callback and the removal of the producers.
func forgetProducersUnless(c *forwardtest.Cluster, isInDoubt func() bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if !isInDoubt() {
		clear(c.Producers)
	}
}

// If the log has forgotten a producer, the refusal says that its batch was not appended. The
// producer starts anew, and its client does not notice. (P3)
func TestForgottenProducerStartsAnew(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	for i := range 10 {
		if i == 4 || i == 7 {
			forgetProducers(c)
		}
		resp, err := p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request(fmt.Sprint(i)))
		require.NoError(t, err)
		require.Equal(t, uint64(i), resp.Offset)
	}
	require.Len(t, c.Values(), 10)
}

// A batch that may have been appended before the log forgot its producer is never sent under other sequence numbers,
// since the log would not recognise it. Its client gets OUTCOME_UNKNOWN. (P3)
func TestForgottenProducerWithAnUnknownOutcome(t *testing.T) {
	for name, appended := range map[string]bool{"appended": true, "not appended": false} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			p := forwardtest.NewProxy(t, c, nil)
			_, err := p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("first"))
			require.NoError(t, err)
			once := true
			cut := func(*nodev1.AppendRequest) error { // on the handler's goroutine
				if !once {
					return nil
				}
				once = false
				forgetProducers(c)
				return forwardtest.ErrCut
			}
			want := []string{"first", "last"}
			c.Nodes["a"].Set(func() {
				if appended {
					c.Nodes["a"].OnAcked, want = cut, []string{"first", "lost", "last"}
				} else {
					c.Nodes["a"].OnAppend = cut
				}
			})
			_, err = p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("lost"))
			forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
			_, err = p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("last"))
			require.NoError(t, err)
			require.Equal(t, want, c.Values())
		})
	}
}

// The leader refuses a producer id that belongs to another principal, whatever the sequence numbers are. That happens
// when a proxy's certificate gets another name. The proxy takes a new id.
func TestTheProxyReplacesAProducerIDOfAnotherPrincipal(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	_, err := p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request("0"))
	require.NoError(t, err)
	var foreign string // on the handler's goroutine
	c.Nodes["a"].Set(func() {
		c.Nodes["a"].OnAppend = func(r *nodev1.AppendRequest) error {
			if foreign == "" {
				foreign = string(r.ProducerId)
			}
			if string(r.ProducerId) == foreign {
				return apierr.UnknownProducer{}
			}
			return nil
		}
	})
	for i := range 3 {
		_, err = p.Produce(forwardtest.Context(t, 5*time.Second), forwardtest.Request(fmt.Sprint(1+i)))
		require.NoError(t, err)
	}
	require.Equal(t, []string{"0", "1", "2", "3"}, c.Values())
}

// X11: the proxy does not resend an abandoned batch. The client may have sent its record again elsewhere, so long ago
// that the log has forgotten the request id.
func TestAnAbandonedBatchIsNotSentAgain(t *testing.T) {
	for _, topic := range []string{"t", "default"} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			require.NoError(t, s.call(to(topic, "first")).wait())
			s.a.Set(func() {
				s.a.OnAppend = func(*nodev1.AppendRequest) error { s.Lead(""); return forwardtest.ErrCut }
			})
			require.ErrorAs(t, s.call(to(topic, "given up")).wait(), new(apierr.OutcomeUnknown))
			time.Sleep(time.Hour)
			s.Lead("b")
			require.NoError(t, s.call(to(topic, "last")).wait())
			require.Equal(t, []string{"first", "last"}, s.TopicValues(topic))
		})
	}
}

// X21: hold_timeout expires for an appended record just when a drain stops waiting for the stream (see finalGrace). The
// client must get OUTCOME_UNKNOWN, since DRAINING would ask it to send the record again. Either timer may fire first,
// so the test tries often.
func TestDrainingHidesNoUnknownOutcome(t *testing.T) {
	for range 30 {
		testutil.Bubble(t, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			c.Nodes["a"].OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); return forwardtest.ErrCut }
			p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.HoldTimeout = time.Second })
			time.Sleep(time.Millisecond) // the proxy's clock takes 0 for "never"
			s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
			require.NoError(t, err)
			require.NoError(t, s.Send(forwardtest.Request("x")))
			synctest.Wait()
			p.Forwarder.EndStreams()
			_, err = s.Recv()
			forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
			require.Equal(t, []string{"x"}, c.Values())
		})
	}
}

func TestALargeBatchGetsALongerAckTimeout(t *testing.T) {
	for _, tc := range []struct{ size, seconds, streams int }{{1, 4, 2}, {1_000_000, 4, 1}, {1_000_000, 6, 2}} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			s.a.Freeze()
			time.AfterFunc(time.Duration(tc.seconds)*time.Second, s.a.Thaw)
			s.call(to("default", strings.Repeat("x", tc.size))).requireOffsets(0)
			s.a.Set(func() { require.Equal(t, tc.streams, s.a.Streams) })
		})
	}
}
