package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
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

// Streams, conditions, HTTP and the commands of both versions treat a topic that has grown as one.
func TestUpgradeLatestProgramsUseAGrownTopic(t *testing.T) {
	suite.Join(t, "upgrade")
	inBothDirections(t, useAGrownTopic)
}

func useAGrownTopic(m mix) {
	w, t := m.world, m.t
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

	g.requireInOrder(before, 1)
	g.requireInOrder(g.openStream(), 0)

	tea := stock.Key("tea")
	for _, key := range []client.Key{tea.IfAbsent(), tea.IfFound(outdated)} {
		_, err := key.Append(w.ctx, "", &logv1.Record{Value: []byte("lost update")})
		require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), err)
	}

	g.requireCommands(m.programs, "same-version")
	g.requireCommands(m.nodes, "other-version")

	body, err := harness.Get(w.ctx, "http://"+w.proxy.Addr+"/v1/topics/stock/records")
	require.NoError(t, err)
	require.Equal(t, 3*len(grownKeys), strings.Count(body, "\n"), body)
	body, err = harness.Get(w.ctx, "http://"+w.proxy.Addr+"/v1/topics/stock/keys/tea")
	require.NoError(t, err)
	require.Equal(t, "tea=3", body)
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

// requireInOrder reads on from a stream that has already sent that many records.
func (g grownTopic) requireInOrder(stream logv1.Topics_ConsumeStreamClient, sent int) {
	for _, want := range grownValues()[sent:] {
		resp, err := stream.Recv()
		require.NoError(g.t, err)
		require.Equal(g.t, want, string(resp.GetRecord().GetValue()))
	}
}

// requireCommands runs the logd of that folder through the proxy, with a new cursor of that name.
func (g grownTopic) requireCommands(programs string, cursor string) {
	run := func(args ...string) []string { return strings.Fields(g.viaProxy(programs, args...)) }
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
