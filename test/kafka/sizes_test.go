package kafka_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestATopicWithoutASizeLimitLeavesTheClusters(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.Retain.Size = config.GiB }
	})
	a := topicAdmin{dial(t, c.broker)}
	unlimited := []string{"retention.bytes=-1", "retention.ms=-1"}
	c.createTopic("kept", 1, "retention.bytes=-1")
	require.Equal(t, unlimited, a.ownSettings("kept"))

	c.createTopic("plain", 1)
	require.Equal(t, "1073741824", *a.describe(kmsg.ConfigResourceTypeTopic, "plain", "retention.bytes").Configs[0].Value)
	a.is(nil, a.alter("plain", "retention.bytes=-1"))
	require.Equal(t, unlimited, a.ownSettings("plain"))
}

func TestATopicWithOnlyASizeKeepsTheClustersAge(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.Retain.Age = time.Hour }
	})
	a := topicAdmin{dial(t, c.broker)}
	c.createTopic("created", 1, "retention.bytes=1000")
	for _, name := range []string{"altered", "jobs"} {
		c.createTopic(name, 1)
	}
	_, err := c.log.Topic("jobs").Queue("q").Ensure(t.Context(), nil)
	require.NoError(t, err)
	for _, name := range []string{"altered", "jobs"} {
		a.is(nil, a.alter(name, "retention.bytes=1000"))
	}
	for name, want := range map[string]uint64{"created": 3600, "altered": 3600, "jobs": 0} {
		described, err := c.log.Topic(name).Describe(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, want, described.GetRetainSeconds(), name)
		require.Equal(t, []string{"retention.bytes=1000"}, a.ownSettings(name))
	}
}
