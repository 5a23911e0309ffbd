package server_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// startPartitioned has the topic orders with 11 partitions, of which 0, 2 and 10 are in use, and neighbours in the order of names.
func startPartitioned(t *testing.T, tweak ...func(*server.Config)) *topicRig {
	r := startTopics(t, onlyOrders, tweak...)
	require.EqualValues(t, 11, call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", Partitions: 11})).ok(t).Partitions)
	for _, name := range []string{"orders:0", "orders:2", "orders:10", "orders2"} {
		r.usePartition(name)
	}
	r.fill("ordersX", "a")
	return r
}

func TestListsShowSumsOrEachPartition(t *testing.T) {
	r := startPartitioned(t)
	for _, limit := range []uint32{1, 2, 0} {
		for want, req := range map[string]*logv1.ListTopicsRequest{
			"~ ~.dead ~2 ~2.dead ~X": {},
			"~2 ~2.dead ~:0 ~:0.dead ~:1 ~:2 ~:2.dead ~:3 ~:4 ~:5 ~:6 ~:7 ~:8 ~:9 ~:10 ~:10.dead ~X": {EachPartition: true},

			"~2.dead ~:0.dead ~:2.dead ~:10.dead": {EachPartition: true, Contains: "DEAD"},
			"~:0 ~:0.dead":                        {Prefix: "orders:0"},
			"~:1 ~:10 ~:10.dead":                  {Prefix: "orders:1"},
			"~X:0":                                {Prefix: "ordersX:0"},
			"":                                    {Prefix: "orders:11"},
		} {
			req.Limit = limit
			var names []string
			for more := true; more; {
				page := call(r.alice.ListTopics(r.ctx, req)).ok(t)
				for _, topic := range page.Topics {
					names = append(names, strings.Replace(topic.Name, "orders", "~", 1))
					req.After = topic.Name
				}
				more = page.More
			}
			require.Equal(t, want, strings.Join(names, " "))
		}
	}
	sum := call(r.alice.ListTopics(r.ctx, &logv1.ListTopicsRequest{})).ok(t).Topics[0]
	one := call(r.alice.ListTopics(r.ctx, &logv1.ListTopicsRequest{Prefix: "orders:0"})).ok(t).Topics[0]
	require.Equal(t, []uint64{one.Id, 3, 3 * one.Bytes}, []uint64{sum.Id, sum.Next, sum.Bytes})
	require.Equal(t, []uint32{11, 11, 1, 1}, []uint32{one.Partitions, sum.Partitions, sum.Cursors, sum.Queues})
}

func TestAListOfQueuesCoversAllPartitions(t *testing.T) {
	r := startPartitioned(t)
	for topic, want := range map[string]string{
		"": "orders:0 orders2 orders:2 orders:10", "orders": "orders:0 orders:2 orders:10",
		"orders:0": "orders:0", "orders:1": "", "orders2:0": "orders2:0", "orders.dead": "",
	} {
		req := &logv1.ListConsumersRequest{Topic: topic, Limit: 1}
		var topics []string
		for more := true; more; {
			page := call(r.alice.ListQueues(r.ctx, req)).ok(t)
			for _, q := range page.Queues {
				topics = append(topics, q.Topic)
				req.AfterTopic = q.Topic
				req.AfterName = q.Name
			}
			more = page.More
		}
		require.Equal(t, want, strings.Join(topics, " "), topic)
	}
}

func TestAPreviewAndADeletionCoverAllPartitions(t *testing.T) {
	var ahead atomic.Int64 // only the server sees it, so retention deletes nothing
	r := startPartitioned(t, func(c *server.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	ahead.Store(int64(2 * time.Hour))
	shorter := &logv1.SetTopicRequest{Topic: "orders", Preview: &logv1.TopicChange{RetainSeconds: new(uint64(3600))}}
	require.EqualValues(t, 3, call(r.root.SetTopic(r.ctx, shorter)).ok(t).Preview.Records)

	call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).ok(t)
	require.IsType(t, apierr.TopicNotFound{}, call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders:10"})).refusal(t))
	require.Len(t, r.real.Topics().Consumers.List(), 2)
}

func TestRefusedChangesOfPartitionsNameTheirCause(t *testing.T) {
	r := startPartitioned(t)
	create := func(name string, count uint32) error {
		return call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: name, Partitions: count})).err
	}
	grow := func(name string, count uint32) error {
		return call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: name, Partitions: &count})).err
	}
	setQueue := func(s *logv1.QueueSettings) error {
		return call(r.root.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: "orders:2", Queue: "q", Settings: s})).err
	}
	changes := r.real.Topics().Changes()
	for want, errs := range map[string][]error{
		"applies to all": {
			create("new:0", 0), create("orders:11", 0), create("orders:1.dead", 0), grow("orders:0", 12),
			call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders:0"})).err,
		},
		"use another name":    {create("new.dead", 2), grow("default", 2), grow("orders2.dead", 2)},
		"1 to 1000":           {create("new", 1001)},
		"cannot be removed":   {grow("orders", 1), grow("orders", 10)},
		"has one order":       {call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", AppendOnly: new(true)})).err},
		"rate_limit and cron": {setQueue(&logv1.QueueSettings{Cron: new("* * * * *")})},
	} {
		for _, err := range errs {
			require.ErrorContains(t, err, want)
			require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), want)
		}
	}
	require.Equal(t, changes, r.real.Topics().Changes())
}
