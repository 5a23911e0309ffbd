package produce_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestTheLeaderJudgesTheNamesOfPartitions(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		refusal := apierr.Partitioned{Topic: "orders", Partitions: 3}
		c.Refuse("orders", refusal)
		p := forwardtest.NewProxy(t, c, nil)
		produce := func(topic string) error {
			_, err := p.Topics.Produce(t.Context(), &logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: []byte("v")}})
			return err
		}
		require.Equal(t, refusal, relay.Refusal(produce("orders")))
		require.NoError(t, produce("orders:0"))
		require.Equal(t, []string{"v"}, c.TopicValues("orders:0"))
	})
}
