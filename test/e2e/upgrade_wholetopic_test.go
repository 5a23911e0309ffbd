package e2e_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// grownTopic is the topic stock, which has grown from one partition to three. Each of its keys has had the values 1, 2 and 3,
// in the partitions 0, 2 and 1, so a reader that goes through the partitions in turn gets them in a wrong order.
type grownTopic struct {
	*world
	client *client.Client
}

var grownKeys = []string{"tea", "rice", "salt"}

// The clients and the proxy of v0.4.0 use a topic that grows in format 5. They get the right result, or PARTITIONED.
func TestUpgradeLatestProgramsUseAGrownTopic(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	w.proxy.Path = filepath.Join(old, "logproxy")
	w.up()
	w.requireFormat(newestFormat, w.Nodes...)
	g := grownTopic{w, w.clientOf(w.proxy)}
	stock := g.client.Topic("stock")
	_, err := stock.CreateWith(w.ctx, client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_NEWEST), CompactionLag: new(time.Hour)})
	require.NoError(t, err)
	g.putAll(0, "1")
	outdated, err := stock.Key("tea").Find(w.ctx)
	require.NoError(t, err)
	before := g.openStream()
	_, err = before.Recv()
	require.NoError(t, err)
	_, err = stock.Set(w.ctx, client.TopicSettings{Partitions: new(uint32(3))})
	require.NoError(t, err)
	g.putAll(2, "2")
	g.putAll(1, "3")

	t.Log("naive streams through the old proxy")
	g.requireInOrderOrPartitioned(before, 1)
	g.requireInOrderOrPartitioned(g.openStream(), 0)

	t.Log("conditions through the old proxy")
	tea := stock.Key("tea")
	// A released proxy does not know the condition of IfFound, and refuses it as INVALID.
	for _, key := range []client.Key{tea.IfAbsent(), tea.IfOffset(0), tea.IfFound(outdated)} {
		_, err := key.Append(w.ctx, "", &logv1.Record{Value: []byte("lost update")})
		require.Contains(t, []apierr.Reason{apierr.ReasonConflict, apierr.ReasonPartitioned, apierr.ReasonInvalid}, apierr.ReasonOf(err), err)
	}

	t.Log("the commands of both versions through the old proxy")
	g.requireCommands(bin, "old-proxy")
	g.requireCommands(old, "both-old")

	t.Log("HTTP through the old proxy")
	status, body := w.getFromProxy("/v1/topics/stock/records")
	require.Equal(t, http.StatusOK, status, body)
	require.Equal(t, 3*len(grownKeys), strings.Count(body, "\n"), body)
	status, body = w.getFromProxy("/v1/topics/stock/keys/tea")
	require.Equal(t, http.StatusOK, status, body)
	require.Equal(t, "tea=3", body)

	t.Log("the old commands through a current proxy")
	require.NoError(t, w.proxy.Stop(w.ctx))
	w.proxy.Path = filepath.Join(bin, "logproxy")
	w.up()
	g.requireCommands(old, "old-command")
}

// No program of v0.4.0 drops a queue's new settings silently.
func TestUpgradeLatestProgramsMeetTheNewSettingsOfAQueue(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	w.proxy.Path = filepath.Join(old, "logproxy")
	c := w.startWithClient()
	_, err := c.Topic("mail").Create(w.ctx, 0)
	require.NoError(t, err)
	queue := c.Topic("mail").Queue("send")
	_, err = queue.Ensure(w.ctx, &logv1.QueueSettings{RateBurst: new(uint32(3))})
	require.NoError(t, err, "the old proxy passes the setting on")
	w.admin(old, "queue", "set", "-topic", "mail", "-lease", "1m", "send")
	described, err := queue.Describe(w.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 3, described.GetSettings().GetRateBurst())

	printed, err := w.adminCommand(old, "backup", "-topic", "mail", "-o", filepath.Join(t.TempDir(), "backup")).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(printed), "rate_burst")

	target := prepareManaged(t)
	target.up()
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "mail")
	mirror.Path = filepath.Join(old, "logd")
	require.NoError(t, mirror.Start())
	t.Cleanup(func() { _ = mirror.Close() })
	w.logs(mirror, "this version cannot read")
}

func (g grownTopic) putAll(partition int, value string) {
	for _, key := range grownKeys {
		_, err := g.client.Topic(fmt.Sprint("stock:", partition)).Produce(g.ctx, &logv1.Record{Key: []byte(key), Value: []byte(key + "=" + value)})
		require.NoError(g.t, err)
	}
}

func (g grownTopic) openStream() logv1.Topics_ConsumeStreamClient {
	ctx, cancel := g.withTimeout(waitTimeout)
	g.t.Cleanup(cancel)
	stream, err := logv1.NewTopicsClient(g.client.Conn()).ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "stock"})
	require.NoError(g.t, err)
	return stream
}

// grownValues returns the values of all records in the order of their appends.
func grownValues() (values []string) {
	for _, value := range []string{"1", "2", "3"} {
		for _, key := range grownKeys {
			values = append(values, key+"="+value)
		}
	}
	return values
}

// requireInOrderOrPartitioned reads on from a stream that has already sent that many records.
func (g grownTopic) requireInOrderOrPartitioned(stream logv1.Topics_ConsumeStreamClient, sent int) {
	for _, want := range grownValues()[sent:] {
		resp, err := stream.Recv()
		if apierr.ReasonOf(err) == apierr.ReasonPartitioned {
			return
		}
		require.NoError(g.t, err)
		require.Equal(g.t, want, string(resp.GetRecord().GetValue()))
	}
}

// requireCommands runs the logd of that folder through the proxy, with a new cursor of that name.
func (g grownTopic) requireCommands(programs string, cursor string) {
	run := func(args ...string) []string {
		cmd := exec.CommandContext(g.ctx, filepath.Join(programs, "logd"), args...)
		cmd.Env = []string{"LOGD_ADDR=" + g.proxy.Addr}
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		require.NoError(g.t, err, "%s %v: %s", programs, args, &stderr)
		return strings.Fields(string(out))
	}
	for _, args := range [][]string{{"-from", "earliest"}, {"-cursor", cursor}} {
		got := run(append([]string{"consume", "-topic", "stock"}, args...)...)
		require.Len(g.t, got, len(grownValues()), "%s %v", programs, args)
		for _, key := range grownKeys {
			ofKey := slices.DeleteFunc(slices.Clone(got), func(value string) bool { return !strings.HasPrefix(value, key) })
			require.Equal(g.t, []string{key + "=1", key + "=2", key + "=3"}, ofKey, "%s %v", programs, args)
		}
	}
	require.Equal(g.t, []string{"tea=3"}, run("key", "get", "-topic", "stock", "tea"))
}
