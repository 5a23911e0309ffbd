// Package topiclist looks up a topic or its partitions with ListTopics, for the Go client and the proxy.
package topiclist

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Find returns the topic or partition with the given name, or nil if the server does not list it. See IsSum.
func Find(ctx context.Context, server logv1.TopicsClient, name string) (*logv1.Topic, error) {
	// A name sorts before all others that begin with it. A prefix with a colon lists partitions.
	page, err := server.ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: name, Limit: 1})
	if topics := page.GetTopics(); len(topics) > 0 && topics[0].GetName() == name {
		return topics[0], nil
	}
	return nil, err
}

// IsSum reports whether t stands for several partitions. Its offsets are then sums, which name no records.
func IsSum(t *logv1.Topic) bool {
	_, namesPartition := record.ResolveTopic(t.GetName())
	return t.GetPartitions() > 1 && !namesPartition
}

// CheckSingle returns PARTITIONED if IsSum. Whoever uses a topic's offsets must call it (KF10).
func CheckSingle(t *logv1.Topic) error {
	if IsSum(t) {
		return apierr.Partitioned{Topic: t.GetName(), Partitions: t.GetPartitions()}
	}
	return nil
}

// IsSameRow reports whether two names lead to the same records. Tokens and errors call orders:0 orders.
func IsSameRow(a, b string) bool {
	rowA, _ := record.ResolveTopic(a)
	rowB, _ := record.ResolveTopic(b)
	return rowA == rowB
}

// Numbered returns all topics whose names are like that of a partition of base, by number. For orders and for orders.dead,
// these are orders:0, orders:0.dead, orders:1 and so on.
func Numbered(ctx context.Context, server logv1.TopicsClient, base string) (all []*logv1.Topic, _ error) {
	stem, _, _ := strings.Cut(record.PartitionName(base, 0), ":")
	req := &logv1.ListTopicsRequest{Prefix: stem + ":", EachPartition: true}
	for {
		page, err := server.ListTopics(ctx, req)
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetTopics()...)
		if !page.GetMore() || len(page.GetTopics()) == 0 {
			break
		}
		req.After = all[len(all)-1].GetName()
	}
	slices.SortStableFunc(all, func(a, b *logv1.Topic) int { return cmp.Compare(numberOf(a), numberOf(b)) })
	return all, nil
}

func numberOf(t *logv1.Topic) int {
	_, partition, _ := record.SplitPartition(t.GetName())
	return partition
}

// Partitions returns the partitions that t sums up, by number, or else t alone.
func Partitions(ctx context.Context, server logv1.TopicsClient, t *logv1.Topic) ([]*logv1.Topic, error) {
	if !IsSum(t) {
		return []*logv1.Topic{t}, nil
	}
	all, err := Numbered(ctx, server, t.GetName())
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(p *logv1.Topic) bool { return record.BaseTopic(p.GetName()) != t.GetName() })
	if !slices.ContainsFunc(all, func(p *logv1.Topic) bool { return p.GetId() == t.GetId() }) {
		return nil, apierr.TopicNotFound{Topic: t.GetName(), Why: "it has just been deleted"}
	}
	return all, nil
}
