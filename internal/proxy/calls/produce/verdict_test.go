package produce_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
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
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// bobPermission makes a node refuse the append streams of the principal bob while he may not produce.
type bobPermission struct {
	mu     sync.Mutex
	open   []chan error // one channel for each of bob's open streams
	denied bool         // bob may not produce
}

func (r *bobPermission) stream(principal string) <-chan error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if principal != "bob" {
		return nil
	}
	c := make(chan error, 1) // can buffer the one refusal
	if r.denied {
		c <- apierr.PermissionDenied{Why: "bob may not produce"}
	} else {
		r.open = append(r.open, c)
	}
	return c
}

// set sets whether bob may produce. If he may not, it also ends his open streams.
func (r *bobPermission) set(allowed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.denied = !allowed
	if !allowed {
		for _, c := range r.open {
			c <- apierr.PermissionDenied{Why: "bob may not produce"}
		}
		r.open = nil
	}
}

// withBob returns a proxy in front of a node that may refuse bob.
func withBob(t *testing.T) (*forwardtest.Cluster, *forwardtest.Proxy, *bobPermission) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	r := &bobPermission{}
	c.Nodes["a"].OnStream = r.stream
	return c, forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		cfg.Relay.Principal = forwardtest.PrincipalFromMetadata
	}), r
}

func asPrincipal(name string) context.Context {
	return metadata.AppendToOutgoingContext(context.Background(), "test-principal", name)
}

// A principal that may not produce is told so at once, each time. That costs other principals
// neither time nor tokens of the budget for retries.
func TestARefusedPrincipalDelaysNoOtherPrincipal(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p, r := withBob(t)
		_, err := p.Produce(asPrincipal("alice"), forwardtest.Request("x"))
		require.NoError(t, err)
		r.set(false)
		begun := time.Now()
		for range 300 { // three times the budget
			_, err := p.Produce(asPrincipal("bob"), forwardtest.Request("x"))
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
			require.ErrorContains(t, err, "bob may not produce")
			_, err = p.Produce(asPrincipal("alice"), forwardtest.Request("x"))
			require.NoError(t, err)
		}
		require.Zero(t, time.Since(begun), "a call waited")
		require.Zero(t, p.Metric("append_retries_total"))
		require.Zero(t, p.Metric("holds_total"))
		require.LessOrEqual(t, c.Nodes["a"].Streams, 1+300, "one stream for each of bob's calls, and one for alice")
		_, failed := p.Hints.All()
		require.Empty(t, failed, "the node is not reported as failed")

		r.set(true)
		_, err = p.Produce(asPrincipal("bob"), forwardtest.Request("x"))
		require.NoError(t, err)
		require.Zero(t, time.Since(begun), "earlier refusals cause no backoff")
		p.Stop()
		c.Nodes["a"].Stop()
	})
}

// If a principal may not produce, all its waiting records are refused together. They need not
// be refused a window at a time, on one stream after the other.
func TestAllWaitingRecordsOfADeniedPrincipalAreRefused(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p, r := withBob(t)
		c.Nodes["a"].Freeze()
		// Bob sends more than fits into a stream's window, and alice sends one record.
		const calls = 200
		errs := make(chan error, calls) // can buffer each call's result
		for i := range calls {
			go func() {
				_, err := p.Produce(asPrincipal("bob"), forwardtest.Request(fmt.Sprint(i, string(make([]byte, 100<<10)))))
				errs <- err
			}()
		}
		alice := make(chan error, 1) // can buffer the one result
		go func() { _, err := p.Produce(asPrincipal("alice"), forwardtest.Request("x")); alice <- err }()
		synctest.Wait()
		r.set(false)
		c.Nodes["a"].Thaw()
		begun := time.Now()
		refused := 0
		for range calls {
			switch err := <-errs; status.Code(err) {
			case codes.PermissionDenied:
				refused++
			case codes.ResourceExhausted, codes.OK:
			default:
				t.Errorf("%v", err)
			}
		}
		require.Greater(t, refused, calls/2)
		require.LessOrEqual(t, c.Nodes["a"].Streams, 3, "the proxy does not open a stream for each refused window")
		require.NoError(t, <-alice)
		require.Zero(t, time.Since(begun))
		p.Stop()
		c.Nodes["a"].Stop()
	})
}

// If a principal may no longer produce, its open ProduceStream ends with that error. The
// records before it are acknowledged.
func TestAnOpenStreamEndsWhenItsPrincipalIsRefused(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, p, r := withBob(t)
		bob, err := p.ProduceStream(asPrincipal("bob"))
		require.NoError(t, err)
		alice, err := p.ProduceStream(asPrincipal("alice"))
		require.NoError(t, err)
		exchange := func(s logv1.Log_ProduceStreamClient) error {
			if err := s.Send(forwardtest.Request("x")); err != nil {
				_, err = s.Recv()
				return err
			}
			_, err := s.Recv()
			return err
		}
		require.NoError(t, exchange(bob))
		require.NoError(t, exchange(alice))
		r.set(false)
		synctest.Wait()
		require.Equal(t, codes.PermissionDenied, status.Code(exchange(bob)))
		require.NoError(t, exchange(alice))
		p.Stop()
		c.Nodes["a"].Stop()
	})
}

// The proxy itself refuses a record that is too large for the leader, because the leader's refusal would end the stream
// for all clients that share it. The next leader may accept the record.
func TestARecordTooLargeForTheLeader(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		c.Nodes["a"].MaxRecord = 100
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Produce(t.Context(), forwardtest.Request("small"))
		require.NoError(t, err)
		large := strings.Repeat("x", 200)
		_, err = p.Produce(t.Context(), forwardtest.Request(large))
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		require.Equal(t, 1, c.Nodes["a"].Appends)

		c.Lead("b")
		synctest.Wait()
		_, err = p.Produce(t.Context(), forwardtest.Request(large))
		require.NoError(t, err)
		p.Stop()
		c.Nodes["a"].Stop()
		c.Nodes["b"].Stop()
	})
}
