package server_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// KF13.
func TestAnUnconfirmedNodeDescribesNoTopicToKafka(t *testing.T) {
	r := startKafkaReads(t, func(*replica.Config) {})
	r.fill("orders", "a")
	req := &nodev1.DescribeTopicsRequest{Topics: []*nodev1.DescribeTopicsRequest_Topic{{Name: "orders"}}}
	require.EqualValues(t, 1, call(r.kafka.DescribeTopics(r.forAlice, req)).ok(t).Topics[0].Partitions)
	r.confirmWith(func(context.Context) (record.Position, error) { return 0, context.DeadlineExceeded })
	require.Equal(t, apierr.ReasonNotLeader, apierr.ReasonOf(call(r.kafka.DescribeTopics(r.forAlice, req)).err))
}

// KF13: the restart loads a checkpoint that has the same records, but lacks the topic.
func TestATopicIsNotMissingWhileRaftRestarts(t *testing.T) {
	r := startKafkaReads(t, func(*replica.Config) {})
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{Partitions: 2}, 0))
	checkpoint := machine.New()
	call(checkpoint.Apply(1, 1, false, entry.SetFormat(replica.Format, entry.Limits{Max: 9}), new(machine.Result))).ok(t)
	r.confirmWith(func(context.Context) (record.Position, error) {
		r.real.Topics().Load(checkpoint)
		return 0, nil
	})
	create := &nodev1.ChangeTopicsRequest_Create_{Create: &nodev1.ChangeTopicsRequest_Create{Partitions: 1, Implicit: true}}
	for _, err := range []error{
		call(r.kafka.DescribeTopics(r.forAlice, &nodev1.DescribeTopicsRequest{Topics: []*nodev1.DescribeTopicsRequest_Topic{{Name: "orders"}}})).err,
		call(r.kafka.DescribeTopics(r.forAlice, &nodev1.DescribeTopicsRequest{Limit: 9})).err,
		call(r.kafka.ChangeTopics(r.forAlice, &nodev1.ChangeTopicsRequest{Topic: "orders", Change: create})).err,
	} {
		require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(err))
	}
}
