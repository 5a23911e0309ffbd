package consumers

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// maxSummed is after how many partitions a page of sums ends, since the lag of each may cost a read.
const maxSummed = 10 * call.MaxListed

// wholeConsumer is a cursor or a queue in all partitions that have it.
type wholeConsumer struct {
	name       record.Consumer // with the bare name of its topic
	partitions []*machine.Consumer
}

// listWhole is listConsumers with one result for each consumer, however many partitions it has. A page never splits a sum.
func (s *Service) listWhole(ctx context.Context, req *logv1.ListConsumersRequest, queues bool, add func(consumerState)) (more bool, _ error) {
	limit := int(min(cmp.Or(req.GetLimit(), call.MaxListed), call.MaxListed))
	page, err := s.firstWhole(ctx, req, queues, limit+1)
	if err != nil {
		return false, err
	}
	now := s.Clock() // once for the page, since clients sort its rows by age
	summed := 0
	for i, c := range page {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if i == limit || summed >= maxSummed {
			return true, nil
		}
		sum, err := s.sumAt(c.partitions, c.name.Topic, now)
		if errors.Is(err, catalog.ErrNotFound) { // the topic has just been deleted
			continue
		}
		if err != nil {
			return false, err
		}
		if c.partitions[0].Topic == c.name.Topic && s.Catalog.Partitions(c.name.Topic) <= 1 {
			sum.partitions = nil
		}
		add(sum)
		summed += max(len(sum.partitions), 1)
	}
	return false, nil
}

// firstWhole returns the first n consumers of a list that the caller may see, by bare name.
//
// The catalog sorts by partition, and orders2 lies between orders and orders:1. A consumer may also exist only in orders:1.
// So this passes over all consumers from the page's first topic on, and keeps the first n.
func (s *Service) firstWhole(ctx context.Context, req *logv1.ListConsumersRequest, queues bool, n int) (first []wholeConsumer, _ error) {
	after := record.Consumer{Topic: cmp.Or(record.BaseTopic(req.GetAfterTopic()), req.GetTopic()), Name: req.GetAfterName(), Queue: queues}
	search := record.SearchNames(req.GetContains())
	canSee := call.CallerOf(ctx).Grant.Visible()
	// A partition's name never sorts before its bare name, so this start misses none.
	for c := range s.candidates(&logv1.ListConsumersRequest{Topic: req.GetTopic(), Name: req.GetName(), AfterTopic: after.Topic}, queues) {
		name := record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name, Queue: queues}
		isBeyond := len(first) == n && name.Compare(first[n-1].name) > 0
		hasOtherName := req.GetName() != "" && c.Name != req.GetName()
		if isBeyond || hasOtherName || name.Compare(after) <= 0 {
			continue
		}
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return nil, err
		}
		i, isKnown := slices.BinarySearchFunc(first, name, func(w wholeConsumer, name record.Consumer) int { return w.name.Compare(name) })
		switch {
		case isKnown:
			first[i].partitions = append(first[i].partitions, c)
		case search.Matches(name.Topic, name.Name) && canSee(c.Topic):
			first = slices.Insert(first, i, wholeConsumer{name, []*machine.Consumer{c}})
			first = first[:min(len(first), n)]
		}
	}
	return first, nil
}
