package kafka_test

import (
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestCreateTopicsValidatesAsItCreates(t *testing.T) {
	t.Parallel()
	a := topicAdmin{dial(t, start(t, oneNode).broker)}
	assigned := func(name string, partitions ...int32) kmsg.CreateTopicsRequestTopic {
		topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		for _, p := range partitions {
			topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{1}})
		}
		return topic
	}
	want := map[string]error{
		"default": kerr.TopicAlreadyExists, "a/b": kerr.InvalidTopicException, "twice": kerr.InvalidRequest,
		"none": kerr.InvalidPartitions, "many": kerr.InvalidPartitions, "gap": kerr.InvalidReplicaAssignment,
		"odd": kerr.InvalidConfig, "null": kerr.InvalidConfig, "a.dead": kerr.PolicyViolation, "assigned": nil, "users": nil,
	}
	for _, validateOnly := range []bool{true, false} {
		got := make(map[string]error)
		for _, topic := range a.createAll(validateOnly,
			topicToCreate("default", 1), topicToCreate("a/b", 1), topicToCreate("twice", 1), topicToCreate("twice", 1),
			topicToCreate("none", 0), topicToCreate("many", 1001), assigned("gap", 0, 2), assigned("assigned", 1, 0),
			topicToCreate("odd", 1, "\xff=1"), topicToCreate("null", 1, "retention.ms", "retention.ms=-1"), topicToCreate("a.dead", 2),
			topicToCreate("users", 2, "cleanup.policy=compact"),
		) {
			got[topic.Topic] = kerr.ErrorForCode(topic.ErrorCode)
			if topic.ErrorCode == 0 {
				require.EqualValues(t, 2, topic.NumPartitions)
				require.Len(t, topic.Configs, 37)
				require.Equal(t, a.find(topic.Topic).TopicID, topic.TopicID)
			}
		}
		require.Equal(t, want, got)
	}
	require.Equal(t, []string{"assigned", "default", "users"}, a.list())
}

func TestTopicSettingsAgreeInBothProtocols(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	a := topicAdmin{dial(t, c.broker)}
	users := c.log.Topic("users")
	requireNative := func(keys logv1.KeyMode, seconds uint64) {
		t.Helper()
		got, err := users.Describe(t.Context())
		require.NoError(t, err)
		require.Equal(t, []any{keys, seconds}, []any{got.GetKeys(), got.GetRetainSeconds()})
	}
	c.createTopic("users", 1, "cleanup.policy=compact", "retention.ms=1500")
	requireNative(client.KeysNewest, 0)
	a.is(nil, a.alter("users", "cleanup.policy=compact,delete"))
	a.is(kerr.InvalidConfig, a.alter("users", "retention.ms=1", "message.timestamp.type=AppendTime"))
	requireNative(client.KeysNewest, 2)

	_, err := users.SetRetention(t.Context(), time.Hour)
	require.NoError(t, err)
	replace := &kmsg.AlterConfigsRequest{ValidateOnly: true, Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "users"}}}
	a.is(nil, ask[*kmsg.AlterConfigsResponse](a.rawConn, replace).Resources[0].ErrorCode)
	require.Equal(t, []string{"cleanup.policy=compact,delete", "retention.ms=3600000"}, a.ownSettings("users"))
	replace.ValidateOnly = false
	a.is(nil, ask[*kmsg.AlterConfigsResponse](a.rawConn, replace).Resources[0].ErrorCode)
	requireNative(client.KeysHistory, 3600)
	a.is(nil, a.alter("users", "retention.ms"))

	_, err = users.Queue("mail").Ensure(t.Context(), new(logv1.QueueSettings))
	require.NoError(t, err)
	a.is(kerr.InvalidConfig, a.alter("users", "cleanup.policy=compact"))

	// Concurrent calls derive their updates from the same state, and none may undo another.
	settings := []string{"flush.messages=1", "flush.ms=2", "retention.bytes=3", "retention.ms=4", "segment.ms=5"}
	var conns []*rawConn
	for _, setting := range settings {
		conn := dial(t, c.broker)
		conn.send(topicEdits("users", setting))
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		a.is(nil, receive[*kmsg.IncrementalAlterConfigsResponse](conn, topicEdits("users")).Resources[0].ErrorCode)
	}
	require.Equal(t, settings, a.ownSettings("users"))

	a.is(kerr.UnknownTopicOrPartition, a.describe(kmsg.ConfigResourceTypeTopic, "missing").ErrorCode)
	broker := a.describe(kmsg.ConfigResourceTypeBroker, "1", "num.partitions", "no.such").Configs
	require.Len(t, broker, 1)
	require.True(t, broker[0].ReadOnly)
	a.is(kerr.SecurityDisabled, ask[*kmsg.DescribeACLsResponse](a.rawConn, &kmsg.DescribeACLsRequest{Version: 3}).ErrorCode)
}

func TestGrowingAndTrimmingATopic(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	a := topicAdmin{dial(t, c.broker)}
	c.createTopic("orders", 1, "segment.ms=5")
	for range 3 {
		_, err := c.log.Topic("orders").Produce(t.Context(), &logv1.Record{Value: []byte("v")})
		require.NoError(t, err)
	}
	a.is(nil, a.grow("orders", 3))
	a.is(kerr.InvalidPartitions, a.grow("orders", 3))
	require.Equal(t, []string{"segment.ms=5"}, a.ownSettings("orders"))
	sizes := ask[*kmsg.DescribeLogDirsResponse](a.rawConn, &kmsg.DescribeLogDirsRequest{Version: 2}).Dirs[0].Topics[1].Partitions
	require.Len(t, sizes, 3)
	require.Greater(t, sizes[0].Size, sizes[1].Size)
	some := &kmsg.DescribeLogDirsRequest{Version: 1, Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "missing"}, {Topic: "orders", Partitions: []int32{7, 2}}}}
	require.Equal(t, sizes[2:], ask[*kmsg.DescribeLogDirsResponse](a.rawConn, some).Dirs[0].Topics[0].Partitions)

	a.is(kerr.OffsetOutOfRange, a.trim("orders", 0, 4).ErrorCode)
	a.is(kerr.OffsetOutOfRange, a.trim("orders", 0, -2).ErrorCode)
	a.is(kerr.UnknownTopicOrPartition, a.trim("orders", 3, 0).ErrorCode)
	require.Zero(t, a.trim("orders", 1, -1).LowWatermark)
	require.EqualValues(t, 2, a.trim("orders", 0, 2).LowWatermark)
	require.EqualValues(t, 2, a.trim("orders", 0, 1).LowWatermark)
	require.EqualValues(t, 3, a.trim("orders", 0, -1).LowWatermark)
	a.is(nil, a.alter("orders", "cleanup.policy=compact"))
	a.is(kerr.PolicyViolation, a.trim("orders", 1, 0).ErrorCode)
}

func TestTopicCallsObeyNativeProtections(t *testing.T) {
	t.Parallel()
	lines := new(lockedBuffer)
	c := start(t, oneNode, func(o *devcluster.Options) {
		o.Logger = hclog.New(&hclog.LoggerOptions{Output: lines})
		o.Configure = func(n *config.Node) {
			n.Declared = []config.Topic{{Name: "declared", RetainAge: time.Hour}}
			n.Topics.Create = false
		}
	})
	a := topicAdmin{dial(t, c.broker)}
	_, err := c.log.Topic("audit").CreateWith(t.Context(), client.TopicSettings{AppendOnly: new(true)})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return a.find("declared").ErrorCode == 0 }, testTimeout, 10*time.Millisecond)
	for _, name := range []string{"audit", "declared"} {
		a.is(kerr.PolicyViolation, a.alter(name, "retention.ms=1000"))
		a.is(kerr.PolicyViolation, a.alter(name, "cleanup.policy=compact"))
		a.is(kerr.PolicyViolation, a.delete(name))
		a.is(nil, a.alter(name, "segment.ms=5"))
	}
	require.Contains(t, lines.String(), `change=set topic=audit kafka_settings=segment.ms=5`)
	a.is(kerr.PolicyViolation, a.trim("audit", 0, -1).ErrorCode)
	a.is(kerr.PolicyViolation, a.grow("audit", 2))
	a.is(kerr.PolicyViolation, a.grow("default", 2))
	a.is(kerr.PolicyViolation, a.delete("default"))
	a.is(kerr.UnknownTopicOrPartition, a.findOrCreate("misspelt"))
}

func TestTopicCallsNeedPermissions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, shop, shop.*, produce", "p, shop, news, consume"))
	c.createTopic("secret", 1)
	as := func(principal string) topicAdmin {
		return topicAdmin{dial(t, c.addProxy(func(p *config.Proxy) { p.Principal = principal }).broker)}
	}
	shop := as("shop")
	shop.is(nil, shop.create("shop.orders", 2, "cleanup.policy=delete", "segment.ms=5"))
	shop.is(kerr.TopicAlreadyExists, shop.create("shop.orders", 2, "retention.ms=5"))
	shop.is(nil, shop.findOrCreate("shop.carts"))
	shop.is(kerr.UnknownTopicOrPartition, shop.findOrCreate("news"))
	shop.is(kerr.UnknownTopicID, shop.findID(topicAdmin{dial(t, c.broker)}.find("secret").TopicID).ErrorCode)
	for _, code := range []int16{
		shop.findOrCreate("secret"), shop.findOrCreate("missing"), shop.describe(kmsg.ConfigResourceTypeTopic, "secret").ErrorCode,
		shop.create("secret", 1), shop.create("news", 1), shop.create("shop.users", 1, "cleanup.policy=compact"),
		shop.alter("shop.orders", "segment.ms=6"), shop.grow("shop.orders", 3), shop.trim("shop.orders", 0, -1).ErrorCode, shop.delete("shop.orders"),
	} {
		shop.is(kerr.TopicAuthorizationFailed, code)
	}
	require.Equal(t, []string{"shop.carts", "shop.orders"}, shop.list())

	nobody := as("nobody")
	require.Len(t, nobody.metadata(false).Brokers, 1)
	require.Empty(t, nobody.list())
	nobody.is(kerr.TopicAuthorizationFailed, nobody.findOrCreate("secret"))
}
