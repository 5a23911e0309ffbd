package topicrestore

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// checkSharedSize refuses a restore that would take the topics without their own retention beyond the cluster's size. Retention would
// then cut the largest of them, which may be another team's (U1).
//
// The restored records count before compression, as they do in the cluster until they are packed. Dead letters alone refuse nothing,
// since -retain-age would be no remedy for them.
func (j *job) checkSharedSize(ctx context.Context, limit int64) error {
	if limit == 0 {
		return nil
	}
	imported, err := j.node.calls.topics(ctx)
	if err != nil {
		return err
	}
	var added uint64
	for _, t := range imported {
		hasOwnRetention := apiconf.FromTopic(t).HasOwnRetention()
		if hasOwnRetention && t.GetName() == j.name() {
			return nil
		}
		if !hasOwnRetention {
			added += t.GetBytes()
		}
	}
	present, err := j.cluster.topics(ctx)
	if err != nil {
		return err
	}
	var used uint64
	for _, t := range present {
		isReplaced := entry.Patterns{j.name()}.Match(t.GetName())
		if !isReplaced && !apiconf.FromTopic(t).HasOwnRetention() {
			used += t.GetStoredBytes()
		}
	}
	if used == 0 || used+added <= uint64(limit) {
		return nil
	}
	return fmt.Errorf("topic %q would add %s to the %s of the other topics that share the cluster's retain.size of %s, so retention could delete their records. "+
		"Give it a retention of its own, like -retain-age 30d, or raise retain.size", j.name(), syntax.Size(added), syntax.Size(used), syntax.Size(uint64(limit)))
}

// topics lists all whole topics.
func (c *cluster) topics(ctx context.Context) (all []*logv1.Topic, err error) {
	err = c.call(ctx, func(ctx context.Context) (err error) {
		all, err = c.leader.Topics(ctx, "")
		return err
	})
	return all, err
}
