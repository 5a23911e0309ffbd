package main

import (
	"context"
	"fmt"
	"math"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// awaitProduces waits until each writer has got a further acknowledgement.
func (s *soak) awaitProduces(ctx context.Context) error {
	before := make([]uint64, len(s.steady))
	for i, t := range s.steady {
		before[i], _ = t.progress()
	}
	return s.retry(ctx, "produces resume", func(context.Context) error {
		for i, t := range s.steady {
			if acked, err := t.progress(); acked == before[i] {
				return fmt.Errorf("%s: %w", t.name, err)
			}
		}
		return nil
	})
}

// check compares the cluster with the model. A call may fail for a while, but a wrong answer ends the soak.
func (s *soak) check(ctx context.Context) error {
	for _, n := range s.cluster.Nodes {
		if err := s.checkNode(ctx, n); err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
	}
	if err := s.retry(ctx, "list the unfinished jobs", s.checkJobs); err != nil {
		return err
	}
	for _, name := range s.packNames("") { // one by one, since some file is nearly always on its way
		if err := s.retry(ctx, "equal packs", func(context.Context) error { return s.comparePack(name) }); err != nil {
			return err
		}
		s.counts["pack files compared"]++
	}
	return nil
}

func (s *soak) checkNode(ctx context.Context, n *harness.Node) error {
	c, err := s.dial(n)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, t := range s.topics {
		if err := s.retry(ctx, "read "+t.name, func(ctx context.Context) error { return s.checkTopic(ctx, c.Topic(t.name), t) }); err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) checkTopic(ctx context.Context, remote *client.Topic, t *topic) error {
	acked, _ := t.progress()
	_, err := remote.ReadLinearizable(ctx, math.MaxUint64) // the node catches up first
	exists := hasReason(err, apierr.ReasonOutOfRange)
	switch {
	case !exists && !hasReason(err, apierr.ReasonTopicNotFound):
		return fmt.Errorf("read past the end: %w", err)
	case exists == t.isDeleted:
		return harness.Permanent(fmt.Errorf("%s: deleted is %t, but the node says: %w", t.name, t.isDeleted, err))
	case t.isDeleted:
		return nil
	}
	if err := s.checkKeys(ctx, remote, t, acked); err != nil {
		return err
	}
	for next, wasOutOfRange := uint64(0), false; ; wasOutOfRange = true {
		o, err := remote.Offsets(ctx)
		if err != nil {
			return err
		}
		if err := t.checkRange(o, acked); err != nil {
			return harness.Permanent(err)
		}
		if wasOutOfRange && o.Lowest <= next { // a consumer would have skipped it
			return harness.Permanent(fmt.Errorf("record %d of %s is retained, but was out of range", next, t.name))
		}
		if t.age != forever && !t.hasKeys {
			s.counts["records deleted by retention: "+t.name] = int(o.Lowest)
		}
		next = o.Lowest
		if next == o.Next {
			return nil
		}
		err = remote.ConsumeRange(ctx, next, o.Next, func(r *logv1.Record) error {
			kept := t.skipReplaced(next, r.GetOffset())
			s.counts["compacted records passed"] += int(kept - next)
			next = kept
			if err := t.checkRecord(next, r); err != nil {
				return harness.Permanent(err)
			}
			next++
			s.counts["records compared"]++
			return nil
		})
		if err == nil && t.skipReplaced(next, o.Next) < o.Next {
			return harness.Permanent(t.checkRecord(next, nil))
		}
		if !hasReason(err, apierr.ReasonOutOfRange) {
			return err
		}
	}
}

// checkJobs reads the pinned records through their queue, since plain reads do not reach them.
func (s *soak) checkJobs(ctx context.Context) error {
	t := s.topics["jobs"]
	acked, _ := t.progress()
	got := map[uint64]*logv1.Record{}
	for job, err := range s.proxy.Topic(t.name).Queue(queueName).Jobs(ctx, client.JobFilter{}) {
		if err != nil {
			return err
		}
		got[job.GetOffset()] = job.GetRecord()
	}
	scheduled, err := t.checkJobs(got, acked)
	if err != nil {
		return harness.Permanent(err)
	}
	s.counts["scheduled jobs kept"] = scheduled
	return nil
}
