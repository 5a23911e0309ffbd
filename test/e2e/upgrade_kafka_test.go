package e2e_test

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/testutil/largetest"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// prepareWithFormat4 is prepareManaged for a test that needs old programs whose newest format is 4.
func prepareWithFormat4(t *testing.T) (_ *world, old string) {
	old = oldPrograms(t)
	w := prepareManaged(t)
	w.skipUnlessOldHasPartitions(old)
	if strings.Contains(testutil.CombinedOutput(t, exec.CommandContext(w.ctx, filepath.Join(old, "logd"), "group", "-h")), "reset") {
		t.Skip("the old release has format 5, which came with logd group reset")
	}
	return w, old
}

// The proxy, the backup program and the mirror of v0.4.0 meet what only format 5 has. They get it right, or they fail and
// say why.
func TestUpgradeLatestProgramsMeetLargeRecordsAppendTimesAndTombstones(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	w.up()
	k := w.newKafkaCaller()
	large := largetest.Value(5 << 20)
	k.createTopic("files", "max.message.bytes", "8388608")
	k.append("files", kmsg.Record{Value: []byte("before")}, kmsg.Record{Value: large}, kmsg.Record{Value: []byte("after")})
	k.createTopic("stamped", "message.timestamp.type", "LogAppendTime")
	k.append("stamped", kmsg.Record{Value: []byte("v"), TimestampDelta64: 5})
	k.createTopic("table", "cleanup.policy", "delete")
	k.append("table", kmsg.Record{Key: []byte("gone"), Value: []byte("v")}, kmsg.Record{Key: []byte("gone")})
	k.setConfig("table", "cleanup.policy", "compact")
	stamped := w.fetchKafka("stamped", 1)[0]

	require.NoError(t, w.proxy.Stop(w.ctx))
	w.proxy.Path = filepath.Join(old, "logproxy")
	w.up()

	t.Log("the proxy")
	files := w.fetchKafka("files", 3)
	require.True(t, string(large) == string(files[1].Value), "Kafka's consumers get the large record")
	require.Equal(t, "after", string(files[2].Value))
	got := w.fetchKafka("stamped", 1)[0]
	require.Equal(t, stamped.Timestamp, got.Timestamp)
	require.EqualValues(t, 1, got.Attrs.TimestampType())
	const refusal = `offset 1 of topic "files" has a record above 1 MiB`
	printed, err := exec.CommandContext(w.ctx, filepath.Join(old, "logd"), "consume", "-address", w.proxy.Addr, "-topic", "files", "-from", "earliest").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(printed), refusal)
	require.NotContains(t, string(printed), "after")
	status, body := w.getFromProxy("/v1/topics/files/records/1")
	require.Equal(t, http.StatusBadRequest, status)
	require.Contains(t, body, "upgrade")
	w.requireKeyGone()

	t.Log("the backup program")
	backup := filepath.Join(t.TempDir(), "backup")
	for topic, why := range map[string]string{"files": "a record above 1 MiB", "stamped": "LogAppendTime"} {
		printed, err := w.adminCommand(old, "backup", "-topic", topic, "-o", backup).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(printed), why)
		require.NoFileExists(t, backup)
	}
	w.admin(old, "backup", "-topic", "table", "-o", backup)
	restored := prepareManaged(t)
	w.admin(old, "inspect", "import", "-i", backup, "-name", restored.Nodes[0].Name, restored.Nodes[0].DataDir)
	restored.bootWith(old, restored.Nodes...)
	restored.up()
	restored.requireKeyGone()

	t.Log("the mirror")
	for topic, why := range map[string]string{"files": "above 1 MiB at offset 1: upgrade the mirror", "stamped": "LogAppendTime, which its copy would lack"} {
		target := prepareManaged(t)
		copied := target.startWithClient()
		mirror := harness.NewMirror(w.Cluster, target.Cluster, topic)
		mirror.Path = filepath.Join(old, "logd")
		require.NoError(t, mirror.Start())
		t.Cleanup(func() { _ = mirror.Close() })
		w.logs(mirror, why)
		require.NoError(t, mirror.Close())
		described, err := copied.Topic(topic).Describe(w.ctx)
		require.NoError(t, err)
		require.LessOrEqual(t, described.GetNext(), map[string]uint64{"files": 1}[topic], "the copy ends before what the mirror cannot copy")
	}
}

// A current proxy offers Fetch 13 only once every node can serve it, and says why an old node cannot reset a group.
func TestUpgradeLatestProxyComesBeforeTheNodes(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	node := w.Nodes[0]
	w.bootWith(old, node)
	c := w.startWithClient()
	k := w.newKafkaCaller()
	k.createTopic("orders", "cleanup.policy", "delete")
	k.append("orders", kmsg.Record{Value: []byte("v")})
	reset := client.GroupReset{Topic: "orders", To: client.AtOffset(1)}
	requireFetchWith := func(version int16) {
		k := w.newKafkaCaller() // the proxy may have closed its connections while the node was down
		w.until(fmt.Sprint("the proxy offers Fetch ", version), func() error {
			for _, api := range callKafka[*kmsg.ApiVersionsResponse](k, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
				if api.ApiKey == kmsg.Fetch.Int16() && api.MaxVersion != version {
					return fmt.Errorf("it offers %d", api.MaxVersion)
				}
			}
			return nil
		})
		require.Equal(t, "v", string(w.fetchKafka("orders", 1)[0].Value))
	}

	requireFetchWith(12)
	_, err := c.ResetGroup(w.ctx, "billing", reset)
	require.ErrorContains(t, err, "upgrade all nodes")
	printed, err := w.adminCommand(bin, "group", "reset", "-topic", "orders", "-to", "1", "billing").CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(printed), "too old for this command")

	w.restart(node, bin)
	w.up()
	requireFetchWith(12) // a rollback is still possible
	done, err := c.ResetGroup(w.ctx, "billing", reset)
	require.NoError(t, err)
	require.True(t, done.GetIsNew())

	w.restart(node, old)
	w.up()
	requireFetchWith(12)
	described, err := c.Topic("orders").Cursor("billing").Describe(w.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, described.GetNext(), "the old node has replayed the reset")

	w.restart(node, bin)
	w.switchToNewestFormat(formatOfPartitions)
	requireFetchWith(13)
}

func (k kafkaCaller) createTopic(name, setting, value string) {
	created := callKafka[*kmsg.CreateTopicsResponse](k, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: 1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: setting, Value: &value}},
	}}})
	k.requireSuccess(created.Topics[0].ErrorCode)
}

func (k kafkaCaller) setConfig(topic, setting, value string) {
	altered := callKafka[*kmsg.IncrementalAlterConfigsResponse](k, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: setting, Value: &value}},
	}}})
	k.requireSuccess(altered.Resources[0].ErrorCode)
}

func (k kafkaCaller) append(topic string, records ...kmsg.Record) {
	k.requireSuccess(k.produce(topic, 0, kafkabatch.New(records...)).ErrorCode)
}

// fetchKafka returns the first records of a topic, as a new consumer gets them through w.proxy.
func (w *world) fetchKafka(topic string, count int) (records []*kgo.Record) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(w.kafkaAddress(w.proxy)), kgo.ConsumeTopics(topic))
	require.NoError(w.t, err)
	defer consumer.Close()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	for len(records) < count {
		fetches := consumer.PollRecords(ctx, count-len(records))
		require.NoError(w.t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}

func (w *world) getFromProxy(path string) (status int, body string) {
	req, err := http.NewRequestWithContext(w.ctx, http.MethodGet, "http://"+w.proxy.Addr+path, nil)
	require.NoError(w.t, err)
	resp, err := testutil.OneShot().Do(req)
	require.NoError(w.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(w.t, err)
	return resp.StatusCode, string(text)
}

// requireKeyGone requires that the null value in the topic table counts as a tombstone.
func (w *world) requireKeyGone() {
	w.until("the key is deleted", func() error {
		if _, body := w.getFromProxy("/v1/topics/table/keys/gone"); !strings.Contains(body, string(apierr.ReasonKeyNotFound)) {
			return fmt.Errorf("the response is %q", body)
		}
		return nil
	})
}
