package consume_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestReadsWithinABudget(t *testing.T) {
	const size = 100 << 10
	start := func(t *testing.T) (*forwardtest.Cluster, *forwardtest.Proxy, *membudget.Budget) {
		c, budget := forwardtest.NewCluster(t, "a", "b"), membudget.New(64<<20, nil)
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, forwardtest.WithBudget(budget))
		t.Cleanup(func() {
			p.Stop()
			require.Zero(t, budget.Usage(membudget.Streams).Reserved+budget.Usage(membudget.Calls).Reserved)
			_, failed := p.Hints.All()
			require.Empty(t, failed, "a lack of memory is no failure of a node")
		})
		return c, p, budget
	}

	forwardtest.Run(t, "only large records wait", func(t *testing.T) {
		c, p, budget := start(t)
		unread := budget.For("").Reserve(membudget.Streams)
		unread.Set(32 << 20)
		responses := budget.For("").Reserve(membudget.Responses)
		responses.Set(24 << 20)
		c.Fill(5)
		s := tailFrom(t, p, t.Context(), 0)
		forwardtest.Expect(t, s, 0, 5)
		_, err := p.Consume(t.Context(), &logv1.ConsumeRequest{Offset: 1})
		require.NoError(t, err)

		c.FillBig(5, size)
		_, err = p.Consume(t.Context(), &logv1.ConsumeRequest{Offset: 5})
		forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
		responses.Release()
		_, err = p.Consume(t.Context(), &logv1.ConsumeRequest{Offset: 5})
		require.NoError(t, err, "unread streams block no unary read")
		require.Equal(t, 1, budget.Usage(membudget.Streams).Waiting, "the stream")
		unread.Release()
		forwardtest.ExpectBig(t, s, 5, 5, size)
	})

	forwardtest.Run(t, "busy readers give way, and miss nothing", func(t *testing.T) {
		c, p, budget := start(t)
		c.FillBig(12, size)
		client := logv1.NewLogClient(p.Dial(grpc.WithStaticStreamWindowSize(64 << 10)))
		var streams []stream
		for i := range 30 { // the budget has 10 reservations
			s, err := client.ConsumeStream(forwardtest.Context(t, time.Hour, record.MetadataRoutingKey, strconv.Itoa(i)), new(logv1.ConsumeRequest))
			require.NoError(t, err)
			streams = append(streams, s)
		}
		for from := 0; from < 12; from += 4 {
			time.Sleep(42 * time.Second)
			require.Less(t, budget.Usage(membudget.Streams).Reserved, len(streams)*4*size)
			awaitOpenFetches(t, c, 0)
			for _, s := range streams {
				forwardtest.ExpectBig(t, s, from, 4, size)
			}
		}
	})
}
