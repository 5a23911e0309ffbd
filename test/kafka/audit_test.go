package kafka_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// internal/node/server tests each method of a node. This test follows a principal from each of a proxy's protocols to the node's log.
func TestTheAuditLogNamesEveryDeletionOfEveryProtocol(t *testing.T) {
	t.Parallel()
	lines := new(testutil.Log)
	c := start(t, oneNode, withRules(t, "p, shop, *, manage", "p, shop, *, consume", "p, shop, *, produce"), func(o *devcluster.Options) {
		o.Logger = hclog.New(&hclog.LoggerOptions{Output: lines})
	})
	shop := c.addProxy(func(p *config.Proxy) { p.Principal = "shop" })
	native, err := client.Dial(shop.Addr(), nil)
	require.NoError(t, err)
	defer native.Close()
	conn := dial(t, shop.broker)

	route := func(method, path, body string) func(*testing.T, string) {
		return func(t *testing.T, topic string) {
			req, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprint("http://", shop.Addr(), "/v1/topics/", topic, path), strings.NewReader(body))
			require.NoError(t, err)
			resp, err := testutil.OneShot().Do(req)
			require.NoError(t, err)
			defer resp.Body.Close()
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Less(t, resp.StatusCode, 300, "%s", text)
		}
	}
	groupOf := func(topic string) *committer {
		return &committer{rawConn: conn, group: "g-" + topic, topic: topic, generation: -1}
	}
	commit := func(_ *testing.T, topic string) { groupOf(topic).are(nil, groupOf(topic).commit(2, "", 0)) }
	createQueue := route("PUT", "/queues/q", "")
	createCursor := route("POST", "/cursors/c/rewind?to=2", "")

	// The steps run in this order on the same topics. A step without a line prepares the next ones.
	steps := []struct {
		line string // $ stands for the topic
		run  func(t *testing.T, topic string)
	}{
		{"", route("POST", "/records?split=lines", "1\n2\n3\n4\n")},
		{"", createCursor},
		{"RewindCursor topic=$ cursor=c offset=1", route("POST", "/cursors/c/rewind?to=1", "")},
		{"DeleteCursor topic=$ cursor=c", route("DELETE", "/cursors/c", "")},
		{"", createQueue},
		{"SetQueue topic=$ queue=q create=false", route("PATCH", "/queues/q?max_attempts=1", "")},
		{"Cancel topic=$ queue=q offsets=[0]", route("POST", "/queues/q/cancel?offsets=0", "")},
		{"Move topic=$ queue=q offsets=[1]", route("POST", "/queues/q/move?offsets=1&due=1m", "")},
		{"Redrive topic=$ queue=q offsets=[1]", route("POST", "/queues/q/redrive?offsets=1", "")},
		{"Purge topic=$ queue=q", route("POST", "/queues/q/purge", "")},
		{"Rewind topic=$ queue=q offset=1", route("POST", "/queues/q/rewind?to=1", "")},
		{"DeleteQueue topic=$ queue=q", route("DELETE", "/queues/q", "")},
		{"", commit},
		{"CommitOffsets topic=$ cursor=g-$ offset=1", func(_ *testing.T, topic string) { groupOf(topic).are(nil, groupOf(topic).commit(1, "", 0)) }},
		{"DeleteOffsets topic=$ cursor=g-$", func(_ *testing.T, topic string) { groupOf(topic).are(nil, groupOf(topic).deleteOffset(0)) }},
		{"", commit},
		{"DeleteGroups topic=$ cursor=g-$", func(t *testing.T, topic string) { require.Zero(t, groupOf(topic).deleteGroup()[0]) }},
		{"Erase topic=$ ranges=1", route("POST", "/erase?offsets=3", "")},
		{"SetTopic topic=$ retain_age=3h", route("PATCH", "?retain_age=3h", "")},
		{"ChangeTopics change=set topic=$ retain_age=2h", func(t *testing.T, topic string) {
			resp := ask[*kmsg.AlterConfigsResponse](conn, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("7200000")}},
			}}})
			require.Zero(t, resp.Resources[0].ErrorCode)
		}},
		{"ChangeTopics change=set topic=$ retain_age=1h", func(t *testing.T, topic string) {
			resp := ask[*kmsg.IncrementalAlterConfigsResponse](conn, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("3600000")}},
			}}})
			require.Zero(t, resp.Resources[0].ErrorCode)
		}},
		{"TrimTopic topic=$ before=1", route("POST", "/trim?before=1", "")},
		{"ChangeTopics change=trim topic=$ before=2", func(t *testing.T, topic string) {
			resp := ask[*kmsg.DeleteRecordsResponse](conn, &kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}},
			}}})
			require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
		}},
		{"ChangeTopics change=delete topic=$", func(t *testing.T, topic string) {
			resp := ask[*kmsg.DeleteTopicsResponse](conn, &kmsg.DeleteTopicsRequest{Version: 4, TimeoutMillis: 30_000, TopicNames: []string{topic}})
			require.Zero(t, resp.Topics[0].ErrorCode)
		}},
		{"", route("PUT", "?keys=newest", "")},
		{"Erase topic=$ ranges=0", route("POST", "/compact", "")},
		{"DeleteTopic topic=$", route("DELETE", "", "")},
		{"", route("PUT", "", "")},
		{"DeleteTopic topic=$", func(t *testing.T, topic string) {
			_, err := native.Topic(topic).Delete(t.Context())
			require.NoError(t, err)
		}},
	}
	for _, step := range steps {
		for i := range 6 {
			topic := fmt.Sprint("team", i)
			// A line has the method, then the caller, then the details.
			want := strings.Fields("audit: allowed principal=shop /" + strings.ReplaceAll(step.line, "$", topic))
			before := len(lines.With(want...))
			step.run(t, topic)
			if step.line != "" {
				require.Greater(t, len(lines.With(want...)), before, "no line has %q in:\n%s", want, lines)
			}
		}
	}
}
