package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

const (
	ledgerTopic  = "ledger"  // gets mostly conditional records, so that some conditions hold
	scratchTopic = "scratch" // is deleted and created again and again
)

// TestChaosOverTopics is TestChaos over several topics, with conditional appends, atomic batches, cursors, queues, the calls
// for jobs, and a topic that is repeatedly deleted and created again.
func TestChaosOverTopics(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w, injectFaults := prepareChaos(t, withFewJobs)
	c := newWorkload(w, "orders", "audit")
	c.extraTopics = []string{ledgerTopic}
	w.createTopics(ledgerTopic)
	c.start()
	drain, tasks := c.startConsumers(), c.startTasks(w.proxy)
	var accepted, conflicts, cycles atomic.Uint64
	for i := range 4 {
		m := c.newRoamingClient(roamingClients+i, w.Proxy...)
		k := &conditionalWriter{m, &accepted, &conflicts}
		m.steps = []func(int) error{k.appendConditional, k.appendBatch, k.getLedgerOffsets, m.getOffsets}
		c.wg.Go(func() { m.run(400 + i) })
	}
	s := &topicRecycler{c: c, recorded: w.recordedConn(c.recorder, scratchTopic, w.proxy, appPrincipal), plain: w.naive()}
	c.wg.Go(func() {
		for ; !c.isStopped(); cycles.Add(1) {
			if err := s.runCycle(int(cycles.Load())); err != nil {
				c.fail(fmt.Errorf("cycle %d of %s: %w", cycles.Load(), scratchTopic, err))
			}
		}
	})
	awaitProgress := func() {
		h, k, l := accepted.Load(), conflicts.Load(), cycles.Load()
		w.until("a conditional append succeeds, another conflicts, and the topic is recreated", func() error {
			if c.isStopped() || accepted.Load() > h && conflicts.Load() > k && cycles.Load() > l {
				return nil
			}
			return errors.New("not yet")
		})
	}
	awaitProgress()
	tasks.more()
	leader := w.leader() // kill a leader here, because the random faults of a short run may not
	require.NoError(t, leader.Kill())
	require.NoError(t, leader.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	injectFaults(c)
	awaitProgress()
	tasks.drain()
	drain()
	c.finish()
}

// conditionalWriter is a client that moves between proxies and competes with others of its kind in conditional appends
// to ledgerTopic.
type conditionalWriter struct {
	*roamingClient
	accepted, conflicts *atomic.Uint64
}

// appendConditional appends one conditional record.
func (k *conditionalWriter) appendConditional(p int) error {
	req := &logv1.TopicProduceRequest{Topic: ledgerTopic, Record: k.nextRequest(p).Record, ExpectedOffset: new(k.next[ledgerTopic])}
	return k.applyResult(k.appendOnce(1, func(ctx context.Context, _ logv1.LogClient, header grpc.CallOption) error {
		_, err := logv1.NewTopicsClient(k.conns[k.proxyIndex]).Produce(ctx, req, header)
		return err
	}))
}

// appendBatch appends two records to another topic and one to the ledger, in one batch.
func (k *conditionalWriter) appendBatch(p int) error {
	req := &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{
		{Topic: cmp.Or(k.topic, "default"), Records: []*logv1.Record{k.nextRequest(p).Record, k.nextRequest(p).Record}},
		{Topic: ledgerTopic, Records: []*logv1.Record{k.nextRequest(p).Record}},
	}}
	call := func(ctx context.Context, _ logv1.LogClient, header grpc.CallOption) error {
		_, err := logv1.NewTopicsClient(k.conns[k.proxyIndex]).ProduceBatch(ctx, req, header)
		return err
	}
	if rand.IntN(4) == 0 {
		return k.appendOnce(3, call)
	}
	req.Parts[1].ExpectedOffset = new(k.next[ledgerTopic])
	return k.applyResult(k.appendOnce(3, call))
}

// getLedgerOffsets asks for the offsets of ledgerTopic.
func (k *conditionalWriter) getLedgerOffsets(p int) error {
	k.topic = ledgerTopic
	return k.getOffsets(p)
}

// applyResult updates the expected next offset of ledgerTopic from the result of a conditional append. It returns any
// error other than a conflict.
func (k *conditionalWriter) applyResult(err error) error {
	switch info, _ := apierr.From(err); {
	case err == nil:
		k.accepted.Add(1)
		k.next[ledgerTopic]++
	case info.Reason == apierr.ReasonConflict:
		k.conflicts.Add(1)
		k.next[ledgerTopic], _ = info.Uint(apierr.KeyNext)
	default:
		return err
	}
	return nil
}

// topicRecycler creates, fills and deletes one topic after another under one name.
type topicRecycler struct {
	c               *workload
	recorded, plain grpc.ClientConnInterface // to the first proxy
	id              uint64                   // the id of the last topic
}

// runCycle creates, fills and deletes the topic for the nth time. When n is 0, the first write creates the topic
// implicitly. Every round uses the same request ids for different records.
func (s *topicRecycler) runCycle(n int) error {
	const records = 10
	c, topics := s.c, logv1.NewTopicsClient(s.recorded)
	if n > 0 {
		if err := c.w.createTopic(c.ctx, scratchTopic); err != nil {
			return err
		}
	}
	for i := range records {
		ctx := metadata.AppendToOutgoingContext(c.ctx, "logd-request-id", fmt.Sprint(scratchTopic, i))
		if _, err := topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: scratchTopic, Record: numberedRequest(1000+n, i).Record}); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
	}
	if n > 0 {
		_, err := topics.Consume(c.ctx, &logv1.TopicConsumeRequest{Topic: scratchTopic, TopicId: s.id})
		if err := checkTopicNotFound("a read with the old id", err); err != nil {
			return err
		}
	}
	offsets, err := topics.GetOffsets(c.ctx, &logv1.TopicOffsetsRequest{Topic: scratchTopic})
	if err != nil {
		return fmt.Errorf("get offsets: %w", err)
	}
	s.id = offsets.GetTopicId()
	if err := addLog(c.ctx, c.recorder, s.recorded, history.Log{Node: c.w.proxy.Name, Topic: scratchTopic}, records); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	defer c.recorder.Deleted(scratchTopic)
	return s.delete(records)
}

// delete deletes the topic under a producer and a tail, which must both end with TOPIC_NOT_FOUND.
// The history leaves their calls out, since no log remains to compare them with.
func (s *topicRecycler) delete(next uint64) error {
	g, ctx := errgroup.WithContext(s.c.ctx)
	conn := harness.InTopic(s.plain, scratchTopic)
	g.Go(func() error {
		return checkTopicNotFound("the tail", harness.Tail(ctx, conn, 0, func(*logv1.Record) bool { return true }))
	})
	g.Go(func() error {
		for ; ; next++ {
			offset, err := produce(ctx, conn, "late")
			if err != nil {
				return checkTopicNotFound("the producer", err)
			}
			if offset != next {
				return fmt.Errorf("the producer got offset %d instead of %d", offset, next)
			}
		}
	})
	g.Go(func() error {
		harness.Sleep(ctx, rand.N(200*time.Millisecond))
		return s.c.w.askAny(ctx, "admin", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := logv1.NewTopicsClient(conn).DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: scratchTopic, TopicId: s.id})
			return ignoreReason(apierr.ReasonTopicNotFound, err)
		})
	})
	return g.Wait()
}

// checkTopicNotFound returns an error unless err is TOPIC_NOT_FOUND.
func checkTopicNotFound(call string, err error) error {
	if apierr.ReasonOf(err) == apierr.ReasonTopicNotFound {
		return nil
	}
	return errors.Join(fmt.Errorf("%s did not get TOPIC_NOT_FOUND", call), err)
}
