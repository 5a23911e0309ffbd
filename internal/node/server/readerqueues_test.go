package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAQueueIsAReadersUnlessItsCreatorMayProduceOrManage(t *testing.T) {
	r := startTopics(t, "p, alice, *, consume\np, alice, written, produce\np, alice, managed, manage\np, p1, *, manage\n")
	proxy := logv1.NewTopicsClient(r.dial(tlsconf.RoleProxy, "p1"))
	for _, topic := range []string{"read", "written", "managed"} {
		call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: topic, Partitions: 2})).ok(t)
		call(proxy.Receive(forAlice(r.ctx), &logv1.ReceiveRequest{Topic: topic, Queue: "q"})).ok(t)
		for _, partition := range []string{topic, topic + ":1"} {
			require.Equal(t, topic == "read", r.real.Topics().Consumers.QueuesOf(partition)[0].IsOfReader, partition)
		}
	}
}
