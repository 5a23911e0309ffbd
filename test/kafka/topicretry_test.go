package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The test acts as a proxy that has lost the response to each change.
func TestTopicChangesCanBeRepeatedAtTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	a := topicAdmin{dial(t, c.broker)}
	n := c.Nodes()[0]
	node := nodev1.NewKafkaClient(tlstest.DialNode(t, c.Files(tlsconf.RoleAdmin), n.Addr(), n.Name))
	retry := func(want error, req *nodev1.ChangeTopicsRequest) (id uint64) {
		t.Helper()
		req.Topic = "orders"
		req.Retry = true
		resp, err := node.ChangeTopics(t.Context(), req)
		require.NoError(t, err)
		a.is(want, int16(resp.GetTopic().GetError().GetCode()))
		return resp.GetTopic().GetId()
	}
	create := func(partitions int32) *nodev1.ChangeTopicsRequest {
		return &nodev1.ChangeTopicsRequest{Change: &nodev1.ChangeTopicsRequest_Create_{Create: &nodev1.ChangeTopicsRequest_Create{Partitions: partitions}}}
	}
	c.createTopic("orders", 1)
	id := retry(nil, create(1))
	retry(kerr.TopicAlreadyExists, create(2))
	a.is(nil, a.grow("orders", 2))
	retry(nil, &nodev1.ChangeTopicsRequest{TopicId: id, Change: &nodev1.ChangeTopicsRequest_Grow_{Grow: &nodev1.ChangeTopicsRequest_Grow{Partitions: 2}}})

	a.is(nil, a.delete("orders"))
	_, err := c.log.Topic("orders").Produce(t.Context(), &logv1.Record{Value: []byte("new")})
	require.NoError(t, err)
	retry(kerr.TopicAlreadyExists, create(1))
	retry(nil, &nodev1.ChangeTopicsRequest{TopicId: id, Change: &nodev1.ChangeTopicsRequest_Delete_{Delete: new(nodev1.ChangeTopicsRequest_Delete)}})
	retry(kerr.UnknownTopicOrPartition,
		&nodev1.ChangeTopicsRequest{TopicId: id, Change: &nodev1.ChangeTopicsRequest_Trim_{Trim: &nodev1.ChangeTopicsRequest_Trim{Before: 1}}})
	_, err = c.log.Topic("orders").Read(t.Context(), 0)
	require.NoError(t, err, "the new topic of that name keeps its record")
}
