package produce_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// A client that gives many records one request id is told so each time. That costs the clients
// that share its stream neither time nor tokens of the budget for retries.
func TestAReusedRequestIDDelaysNoOtherClient(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		reused := apierr.RequestIDReused{Offset: 7}
		c.Fill(7)
		p := forwardtest.NewProxy(t, c, nil)
		_, err := p.Produce(forwardtest.Context(t, time.Minute, "logd-request-id", "1"), forwardtest.Request("original"))
		require.NoError(t, err)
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
		require.Len(t, c.Values(), 8+calls)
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
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.callWithID("1", to("default", "original")).requireOffsets(0)
		s.holdRecords()
		reused := s.callWithID("1", to("default", "reused"))
		withID := s.callWithID("2", to("default", "with id"))
		plain := s.call(to("default", "plain"))
		s.a.Freeze()
		s.Lead("a")
		synctest.Wait()
		s.Lead("b")
		require.Equal(t, apierr.RequestIDReused{}, reused.wait())
		withID.requireOffsets(1)
		plain.requireOffsets(2)
		require.Equal(t, []string{"original", "with id", "plain"}, s.Values())
	})
}

func TestRequestIDsOfTheDefaultTopicShareABatch(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.callWithID("early", to("default", "early")).requireOffsets(0)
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
