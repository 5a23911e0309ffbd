package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxTopicChanges is how many topics or partitions a request may change.
	maxTopicChanges = 10_000
	// topicChangesAtOnce is how many of them are in flight, and so share commits.
	topicChangesAtOnce = 16
	// topicChangeBytes covers the outcome of a change with its message, decoded and encoded.
	topicChangeBytes = 2 << 10
)

// topicChange is one item of a request that changes topics.
type topicChange struct {
	req  *nodev1.ChangeTopicsRequest
	resp *nodev1.ChangeTopicsResponse
	err  error // a change that has one beforehand is not sent
}

// reserveTopicChanges waits for the memory of n outcomes. It comes first, since a change cannot start again.
func (r *request) reserveTopicChanges(ctx context.Context, n, each int) error {
	if limit := min(maxTopicChanges, maxTopicMemory/each); n > limit {
		return fmt.Errorf("the request has %d changes, which exceeds the limit of %d; send several", n, limit)
	}
	return r.awaitTopicMemory(ctx, n*each)
}

// distinctTopicItems returns the first item with each key, and a refusal for each key that is repeated.
func distinctTopicItems[Item any, Key comparable](items []Item, keyOf func(Item) Key) (distinct []Item, repeated map[Key]error) {
	repeated = make(map[Key]error)
	refusal := kafkaerr.New(kerr.InvalidRequest, "the request names it more than once")
	for _, item := range items {
		key := keyOf(item)
		if _, ok := repeated[key]; ok {
			repeated[key] = refusal
			continue
		}
		repeated[key] = nil
		distinct = append(distinct, item)
	}
	return distinct, repeated
}

// checkExistingTopicName is checkTopicName for the calls in which Kafka takes an invalid name for a missing topic.
func checkExistingTopicName(name string) error {
	if err := record.CheckBareTopic(name); err != nil {
		return kafkaerr.New(kerr.UnknownTopicOrPartition, "%v", err)
	}
	return nil
}

// changeTopics sends the changes to the leader, and fills in their outcomes.
func (r *request) changeTopics(ctx context.Context, changes []topicChange) {
	var failure error // it also stands for the later changes, which would each be held as long
	for wave := range slices.Chunk(changes, topicChangesAtOnce) {
		var running sync.WaitGroup
		var servedBy [topicChangesAtOnce]string
		for i := range wave {
			c := &wave[i]
			c.err = cmp.Or(c.err, failure)
			if c.err == nil {
				running.Go(func() { c.resp, c.err = r.changeTopic(ctx, c.req, &servedBy[i]) })
			}
		}
		running.Wait()
		for i, c := range wave {
			r.servedBy = cmp.Or(servedBy[i], r.servedBy)
			if c.err != nil && !errors.As(c.err, new(*kafkaerr.Error)) {
				failure = c.err
			}
		}
	}
}

// changeTopic makes one change, also across a failover.
func (r *request) changeTopic(ctx context.Context, req *nodev1.ChangeTopicsRequest, servedBy *string) (resp *nodev1.ChangeTopicsResponse, _ error) {
	ctx, cancel := r.Relay.Bounded(ctx)
	defer cancel()
	send := func(kind leader.Kind) error {
		req.ValidateOnly = kind == leader.Read
		call := r.leaderCall(kind)
		call.ServedBy = servedBy
		err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			req.Retry = call.IsOutcomeUnknown()
			resp, err = nodev1.NewKafkaClient(conn).ChangeTopics(ctx, req)
			return err
		})
		return cmp.Or(err, kafkaerr.FromProto(resp.GetTopic().GetError()))
	}
	kind := leader.Repeatable
	switch {
	case req.GetValidateOnly():
		kind = leader.Read
	case req.GetConfigure() != nil:
		kind = leader.Once // a second attempt could undo what others have set since
	case req.GetCreate() == nil:
		// By name, a retry could delete a new topic of that name, or records that were written since. So a validation
		// first fixes the topic's id and the offset.
		if err := send(leader.Read); err != nil {
			return nil, err
		}
		req.TopicId = resp.GetTopic().GetId()
		if trim := req.GetTrim(); trim != nil {
			trim.Before = resp.GetOffset()
		}
	}
	err := send(kind)
	return resp, err
}
