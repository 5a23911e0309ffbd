package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestAQueueIsAReadersUnlessItsCreatorMayProduceOrManage(t *testing.T) {
	r := startNames(t)
	for topic, further := range map[string]string{"read": "consume", "written": "produce", "managed": "admin"} {
		call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: topic, Partitions: 2})).ok(t)
		r.set(authz.NamesOff, topic+", consume", topic+", "+further)
		call(r.alice.Receive(r.ctx, &logv1.ReceiveRequest{Topic: topic, Queue: "q"})).ok(t)
		for _, partition := range []string{topic, topic + ":1"} {
			require.Equal(t, topic == "read", r.real.Topics().Consumers.QueuesOf(partition)[0].IsOfReader, partition)
		}
	}
}
