package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// The commands, HTTP and the metrics show the same lag.
func TestEachConsumerHasOneLag(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	requireSeries := func(t *testing.T, series string, lag int) {
		t.Helper()
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			metrics := testutil.Get(t.Context(), t, "http://"+c.Nodes()[0].Agent().AdminAddr()+"/metrics").Body
			assert.Contains(collect, metrics, fmt.Sprintf("\n%s %d\n", series, lag))
		}, 2*time.Minute, 100*time.Millisecond)
	}
	requireLag := func(t *testing.T, s shell, kind, topic, name string, lag int) {
		t.Helper()
		require.Contains(t, s.ok(kind+" describe -format json -topic", topic, name), fmt.Sprintf(`"lag_records": %d,`, lag))
		require.Regexp(t, fmt.Sprintf(`\n%s +%s +(\S+ +)?%d `, topic, name, lag), s.ok(kind+" list -topic", topic))
		require.Contains(t, callTopicRoute(t, c, http.MethodGet, topic+"/"+kind+"s/"+name), fmt.Sprintf(`"lag":%d,`, lag))
		requireSeries(t, fmt.Sprintf(`logd_consumer_lag_records{consumer=%q,kind=%q,topic=%q}`, name, kind, topic), lag)
	}
	requireGroupLag := func(t *testing.T, s shell, topic, name string, lag int) {
		t.Helper()
		require.Regexp(t, fmt.Sprintf(`\n%s .* %d\n`, name, lag), s.ok("group list -topic", topic))
		require.Contains(t, s.ok("group describe", name), fmt.Sprintf("Lag: %d\n", lag))
		require.Regexp(t, fmt.Sprintf(`"member_count":\d,"lag":%d,`, lag), getFromProxy(t, c, "groups/"+name))
		requireSeries(t, fmt.Sprintf(`logd_kafka_group_lag_records{group=%q,topic=%q}`, name, topic), lag)
	}

	user.run("with more partitions than there are series", func(t *testing.T, s shell) {
		s.ok("topic create -partitions 60 orders")
		s.ok("produce -topic orders:0 a")
		s.ok("produce -topic orders:59 b c")
		s.ok("queue create -topic orders mail")
		s.ok("cursor rewind -topic orders -to earliest search")
		s.ok("cursor rewind -topic orders:59 -to earliest shard")
		requireLag(t, s, "queue", "orders", "mail", 3)
		requireLag(t, s, "cursor", "orders", "search", 3)
		requireLag(t, s, "cursor", "orders", "shard", 2) // nobody reads another partition under this name
	})

	user.run("in partitions without a commit", func(t *testing.T, s shell) {
		s.ok("topic create -partitions 2 views")
		s.ok("produce -topic views:0 trimmed a b")
		s.ok("produce -topic views:1 c d e")
		s.ok("topic trim -before 1 -yes views:0")
		member, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka()...), kgo.ConsumerGroup("stats"), kgo.ConsumeTopics("views"), kgo.DisableAutoCommit())
		require.NoError(t, err)
		defer member.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.Len(t, member.PollRecords(ctx, 1).Records(), 1)
		requireGroupLag(t, s, "views", "stats", 5)
		require.Regexp(t, ` 5 +views:0-1\n(?s:.*)\nviews +1 +- +3 +3 `, s.ok("group describe stats"))

		require.NoError(t, member.CommitRecords(ctx, &kgo.Record{Topic: "views", Partition: 1, Offset: 0, LeaderEpoch: -1}))
		require.NoError(t, member.LeaveGroupContext(ctx))
		s.ok("topic set -partitions 3 -yes views")
		s.ok("produce -topic views:2 f g")
		requireGroupLag(t, s, "views", "stats", 6)
		requireLag(t, s, "cursor", "views", "stats", 6)
		requireSeries(t, "logd_consumers_skipped_records", 0)
	})

	user.run("after a compaction", func(t *testing.T, s shell) {
		s.ok("topic create -keys newest prices")
		s.ok("cursor rewind -topic prices -to earliest cache")
		for range 3 {
			s.ok("key put -topic prices tea 12")
		}
		adminShell(t, c, c.Nodes()[0]).ok("topic compact prices")
		requireLag(t, s, "cursor", "prices", "cache", 1)
	})
}

func TestAQueueNamesItsPausedPartitions(t *testing.T) {
	c, s, _ := oneNode(t)
	s.ok("topic create -partitions 3 orders")
	s.ok("queue create -topic orders mail")
	require.Contains(t, s.ok("queue pause -topic orders:0 mail"), "Paused: true")
	s.ok("queue pause -topic orders:2 mail")
	require.Contains(t, s.ok("queue describe -topic orders mail"), "Paused: only orders:0,2")
	require.Contains(t, s.ok("queue list"), " only orders:0,2 ")
	require.Regexp(t, `"paused":false,.*"paused_partitions":\[0,2]`, callTopicRoute(t, c, http.MethodGet, "orders/queues/mail"))

	s.ok("queue pause -topic orders:1 mail")
	require.Contains(t, s.ok("queue describe -topic orders mail"), "Paused: true")
	require.NotContains(t, callTopicRoute(t, c, http.MethodGet, "orders/queues/mail"), "paused_partitions")
}

func TestTheListOfCursorsCountsStandbys(t *testing.T) {
	var out strings.Builder
	cursors := []*logv1.Cursor{{Topic: "t", Name: "alone"}, {Topic: "t", Name: "shared", Owned: true, Standbys: 2}}
	require.NoError(t, writeCursors(&out, cli.Table, cursors))
	require.Regexp(t, `OWNED +STANDBYS\n.* false +0\n.* true +2\n$`, out.String())
}
