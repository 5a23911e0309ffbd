package produce_test

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/forward/forwardtest"
)

// A client that gives many records one request id is told so each time. That costs the clients
// that share its stream neither time nor tokens of the budget for retries.
func TestAReusedRequestIDDelaysNoOtherClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		reused := apierr.RequestIDReused{Offset: 7}
		c.Nodes["a"].OnAppend = func(r *nodev1.AppendRequest) error {
			if len(r.GetRequestKey()) > 0 {
				return reused.AsInvalid()
			}
			return nil
		}
		p := forwardtest.NewProxy(t, c, nil)
		begun := time.Now()
		const calls = 200 // twice the budget
		var wg sync.WaitGroup
		for client := range 4 {
			wg.Go(func() {
				for i := range calls / 2 {
					if client%2 == 0 {
						_, err := p.Produce(forwardtest.Context(t, time.Minute, "logd-request-id", "1"), forwardtest.Request("x"))
						info, _ := apierr.From(err)
						require.Equal(t, reused, info.Err())
						continue
					}
					_, err := p.Produce(forwardtest.Context(t, time.Minute), forwardtest.Request(fmt.Sprint(client, " ", i)))
					require.NoError(t, err)
				}
			})
		}
		wg.Wait()
		require.Len(t, c.Values(), calls)
		require.Zero(t, time.Since(begun), "a call waited")
		require.Zero(t, p.Metric("append_retries_total"))
		p.Stop()
		c.Nodes["a"].Stop()
	})
}

// The leader is lost while a record is in flight whose request id belongs to another record.
// The next leader refuses that record. The others in flight are in the log once, with or
// without a request id.
func TestAReusedRequestIDAndANewLeader(t *testing.T) {
	for name, refusal := range map[string]struct {
		err    apierr.RequestIDReused
		always bool
	}{
		"the other record is in the log": {apierr.RequestIDReused{Offset: 7}, true},
		"the other record is in flight":  {apierr.RequestIDReused{UnderWay: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := forwardtest.NewCluster(t, "a", "b")
				c.Lead("a")
				lost := make(chan struct{})
				c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { <-lost; return forwardtest.ErrCut }
				refused := 0 // needs no lock: the streams' goroutines use it one after the other
				c.Nodes["b"].OnAppend = func(r *nodev1.AppendRequest) error {
					if !bytes.Contains(r.Records, []byte("reused")) || refused > 0 && !refusal.always {
						return nil
					}
					refused++
					return refusal.err.AsInvalid()
				}
				p := forwardtest.NewProxy(t, c, nil)
				outcomes := map[string]chan error{}
				produce := func(value string, md ...string) {
					done := make(chan error, 1) // has room for the one result
					outcomes[value] = done
					go func() {
						_, err := p.Produce(forwardtest.Context(t, time.Minute, md...), forwardtest.Request(value))
						done <- err
					}()
					synctest.Wait()
				}
				produce("reused", "logd-request-id", "1")
				produce("keyed", "logd-request-id", "2")
				produce("plain")
				c.Elect("b")
				c.Nodes["a"].Kill()
				close(lost)
				c.Publish()
				require.NoError(t, <-outcomes["keyed"])
				require.NoError(t, <-outcomes["plain"])
				info, _ := apierr.From(<-outcomes["reused"])
				want := []string{"keyed", "plain"}
				if refusal.always {
					require.Equal(t, refusal.err, info.Err())
				} else {
					require.NoError(t, info.Err(), "the other record did not get into the log")
					want = append(want, "reused")
				}
				require.ElementsMatch(t, want, c.Values())
				p.Stop()
				c.Nodes["a"].Stop()
				c.Nodes["b"].Stop()
			})
		})
	}
}

func TestRequestIDsOfTheDefaultTopicShareABatchOnceThereAreTopics(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.callWithID("early", to("default", "early")).requireOffsets(0)
		require.Zero(t, s.a.Enables, "a request id does not switch the cluster's format")

		batches := s.holdRecords()
		calls := []*pendingCall{s.callWithID("early", to("default", "early"))}
		for i := range 9 {
			calls = append(calls, s.callWithID(fmt.Sprint(i), to("default", fmt.Sprint(i))))
		}
		s.Lead("a")
		for i, c := range calls {
			c.requireOffsets(uint64(i))
		}
		require.Equal(t, []int{10}, batches())
	})
}
