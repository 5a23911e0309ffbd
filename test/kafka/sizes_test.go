package kafka_test

import (
	"testing"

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
