package kafka_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
)

// routesAs returns a function that gets a path below /v1/groups, as a principal.
func (c *cluster) routesAs(principal string) func(t *testing.T, status int, path string) string {
	proxy := c.addProxy(func(p *config.Proxy) { p.Principal = principal })
	return func(t *testing.T, status int, path string) string {
		t.Helper()
		resp, err := testutil.OneShot().Get(fmt.Sprint("http://", proxy.Addr(), "/v1/groups", path))
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, status, resp.StatusCode, "%s", body)
		return string(body)
	}
}

// awaitSeries waits for values by the metric's name and its labels' values. A histogram has its count.
func awaitSeries(t *testing.T, reg *prometheus.Registry, want map[string]float64) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		families, err := reg.Gather()
		require.NoError(t, err)
		got := map[string]float64{}
		for _, f := range families {
			for _, m := range f.GetMetric() {
				name := f.GetName()
				for _, label := range m.GetLabel() {
					name += " " + label.GetValue()
				}
				if _, isWanted := want[name]; isWanted {
					got[name] = m.GetGauge().GetValue() + m.GetCounter().GetValue() + float64(m.GetHistogram().GetSampleCount())
				}
			}
		}
		require.Equal(t, want, got)
	}, testTimeout, 50*time.Millisecond)
}

func TestOperatorsSeeGroups(t *testing.T) {
	t.Parallel()
	registries := map[string]*prometheus.Registry{}
	c := start(t, oneNode, withRules(t, "p, proxy1, *, consume.group", "p, shop, shop*, consume.group", "p, shop, orders, consume.read"), func(o *devcluster.Options) {
		o.Registry = func(name string) *prometheus.Registry {
			registries[name] = prometheus.NewRegistry()
			return registries[name]
		}
	})
	get := c.routesAs("proxy1")
	producer := newClient(t, c.broker, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, topic := range []string{"orders", "secret"} {
		c.createTopic(topic, 11)
		for _, p := range []int32{2, 2, 10, 10, 10} {
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Partition: p}).FirstErr())
		}
		k := newCommitter(t, c.broker, "shop/\xff", topic)
		k.are(nil, k.commit(1, "", 2, 10))
	}
	lead := func(group, protocolType string, assignment []byte) {
		m := newWireMember(t, c.broker, group, 5)
		m.req.ProtocolType = protocolType
		m.lead(assignment)
	}
	assignment := (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{
		{Topic: "secret", Partitions: []int32{2}}, {Topic: "orders", Partitions: []int32{10, 0, 10, 11, -1}},
		{Topic: "orders:2", Partitions: []int32{0}}, {Topic: "gone", Partitions: []int32{0}},
	}}).AppendTo(nil)
	lead("shop/\xff", "consumer", assignment)
	lead("007", "consumer", assignment[:30])
	lead("a b", "connect", assignment)
	_, err := c.log.Topic("orders:0").Cursor("native").Rewind(t.Context(), 0)
	require.NoError(t, err)
	const shop = "/shop:2f:ff"

	t.Run("lists", func(t *testing.T) {
		require.Regexp(t, `"id":"007".*"id":"a b"[^}]*}],"more":true`, get(t, http.StatusOK, "?n=2"))
		for query, lag := range map[string]int{"after=a:20b": 6, "contains=P/": 6, "topic=orders": 3, "topic=orders:10": 2, "topic=orders:1": 0} {
			require.JSONEq(t, fmt.Sprintf(`{"more":false,"groups":[{"name":"shop:2f:ff","id":"shop/\ufffd","type":"classic","state":"Stable",
"protocol_type":"consumer","assignor":"p\ufffd","generation":1,"member_count":1,"lag":%d}]}`, lag), get(t, http.StatusOK, "?"+query), query)
		}
		require.Contains(t, get(t, http.StatusOK, "?topic=default"), `"groups":[]`)
	})
	t.Run("members and pages of partitions", func(t *testing.T) {
		first := get(t, http.StatusOK, shop+"?n=3")
		require.Contains(t, first, `"client_id":"test"`)
		require.Contains(t, first, `"lag":3,"assignments":[{"topic":"orders","partitions":[0,10]},{"topic":"secret","partitions":[2]}]`)
		require.Regexp(t, `"partition":0,"next_offset":0,.*"member_id":"test-.*"partition":2,"committed_offset":1,"next_offset":2,"lag":1,"lag_ms":\d+}],"more":true`, first)
		require.Regexp(t, `\[{"topic":"orders","partition":10,.*"more":false`, get(t, http.StatusOK, shop+"?after=orders:9"))
		for _, path := range []string{"/007", "/a%20b"} {
			require.Contains(t, get(t, http.StatusOK, path), `"assignments":[],"opaque_assignment":true}],"partitions":[]`)
		}
	})
	t.Run("an id that reads like a name", func(t *testing.T) {
		lead("app:8080", "consumer", nil)
		for _, path := range []string{"/app:8080", "/app:3a8080"} {
			require.Regexp(t, `"id":"app:8080".*"host":"127.0.0.1"`, get(t, http.StatusOK, path))
		}
	})
	t.Run("refusals", func(t *testing.T) {
		require.Contains(t, get(t, http.StatusNotFound, "/native"), "GROUP_NOT_FOUND")
		for _, path := range []string{"/" + strings.Repeat("x", 256), shop + "?after=a/b", "?topic=a/b", "/%ff"} {
			get(t, http.StatusBadRequest, path)
		}
	})
	t.Run("permissions", func(t *testing.T) {
		get := c.routesAs("shop")
		require.Regexp(t, `\[{"name":"shop[^}]*"lag":3}]`, get(t, http.StatusOK, ""))
		require.Contains(t, get(t, http.StatusNotFound, "?topic=secret"), "TOPIC_NOT_FOUND", "as if it did not exist")
		require.NotContains(t, get(t, http.StatusOK, shop), "secret")
		for _, path := range []string{"/007", "/missing"} {
			require.Contains(t, get(t, http.StatusForbidden, path), "consume.group")
		}
	})
	t.Run("metrics", func(t *testing.T) {
		awaitSeries(t, registries["node1"], map[string]float64{
			"logd_kafka_group_lag_records shop:2f:ff orders": 3, "logd_kafka_group_members 007": 1,
			"logd_kafka_group_generation 007": 1, "logd_kafka_group_rebalancing 007": 0,
		})
		conn := dial(t, c.broker)
		conn.send(new(kmsg.ListGroupsRequest))
		frame, err := conn.readFrame()
		require.NoError(t, err)
		awaitSeries(t, registries["proxy1"], map[string]float64{
			"logproxy_kafka_request_duration_seconds ListGroups": 1, "logproxy_kafka_request_bytes_total ListGroups": 18,
			"logproxy_kafka_response_bytes_total ListGroups": float64(4 + len(frame)),
		})
	})
	t.Run("KIP-848, with more partitions than a page has", func(t *testing.T) {
		c.createTopic("wide", 1000)
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version = 1
		req.Group = "next"
		req.MemberID = "m"
		req.RebalanceTimeoutMillis = 60_000
		req.SubscribedTopicNames = []string{"orders", "wide"}
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		require.Zero(t, ask[*kmsg.ConsumerGroupHeartbeatResponse](dial(t, c.broker), req).ErrorCode)
		found, err := c.log.DescribeGroup(t.Context(), "next")
		require.NoError(t, err)
		require.Equal(t, "consumer", found.Group.Type)
		require.EqualValues(t, 1011, found.Members[0].PartitionCount)
		require.Len(t, found.Partitions, 1011)
		require.EqualValues(t, 999, found.Partitions[1010].Partition)
		require.Equal(t, "m", found.Partitions[1010].MemberId)
	})
}
