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

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

const (
	ledgerTopic  = "ledger"  // gets mostly conditional records, so that some conditions hold
	scratchTopic = "scratch" // is deleted and created again and again
)

// TestChaosOverTopics is TestChaos over several topics, with conditional appends, atomic batches, cursors, queues, and
// a topic that is repeatedly deleted and created again.
func TestChaosOverTopics(t *testing.T) {
	w, storm := prepareChaos(t)
	c := newCrowd(w, "orders", "audit")
	c.quiet = []string{ledgerTopic}
	w.create(ledgerTopic)
	c.start()
	drain := c.startConsumers()
	var held, conflicts, lives atomic.Uint64
	for i := range 4 {
		m := c.newMover(crowdMovers+i, w.Proxy...)
		k := &bookkeeper{m, &held, &conflicts}
		m.steps = []func(int) error{k.enter, k.transfer, k.balance, m.ends}
		c.wg.Go(func() { m.run(400 + i) })
	}
	s := &scratch{c: c, recorded: w.recorded(c.record, scratchTopic, w.proxy, app), plain: w.naive()}
	c.wg.Go(func() {
		for ; !c.stopped(); lives.Add(1) {
			if err := s.live(int(lives.Load())); err != nil {
				c.fail(fmt.Errorf("life %d of %s: %w", lives.Load(), scratchTopic, err))
			}
		}
	})
	progress := func() {
		h, k, l := held.Load(), conflicts.Load(), lives.Load()
		w.until("a condition holds, one fails, and the name returns", func() error {
			if c.stopped() || held.Load() > h && conflicts.Load() > k && lives.Load() > l {
				return nil
			}
			return errors.New("not yet")
		})
	}
	progress()
	leader := w.leader() // kill a leader here, because the random faults of a short run may not
	require.NoError(t, leader.Kill())
	require.NoError(t, leader.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	storm(c)
	progress()
	drain()
	c.finish()
}

// bookkeeper is a client that moves between proxies and competes with other bookkeepers in conditional appends to
// ledgerTopic.
type bookkeeper struct {
	*mover
	held, conflicts *atomic.Uint64
}

// enter appends one conditional record.
func (k *bookkeeper) enter(p int) error {
	req := &logv1.TopicProduceRequest{Topic: ledgerTopic, Record: k.numbered(p).Record, ExpectedOffset: new(k.next[ledgerTopic])}
	return k.settle(k.once(1, func(ctx context.Context, _ logv1.LogClient, header grpc.CallOption) error {
		_, err := logv1.NewTopicsClient(k.conns[k.at]).Produce(ctx, req, header)
		return err
	}))
}

// transfer appends two records to another topic and one to the ledger, in one batch.
func (k *bookkeeper) transfer(p int) error {
	req := &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{
		{Topic: cmp.Or(k.topic, "default"), Records: []*logv1.Record{k.numbered(p).Record, k.numbered(p).Record}},
		{Topic: ledgerTopic, Records: []*logv1.Record{k.numbered(p).Record}},
	}}
	call := func(ctx context.Context, _ logv1.LogClient, header grpc.CallOption) error {
		_, err := logv1.NewTopicsClient(k.conns[k.at]).ProduceBatch(ctx, req, header)
		return err
	}
	if rand.IntN(4) == 0 {
		return k.once(3, call)
	}
	req.Parts[1].ExpectedOffset = new(k.next[ledgerTopic])
	return k.settle(k.once(3, call))
}

// balance asks for the offsets of ledgerTopic.
func (k *bookkeeper) balance(p int) error {
	k.topic = ledgerTopic
	return k.ends(p)
}

// settle updates the expected next offset of ledgerTopic from the result of a conditional append. It returns any error
// other than a conflict.
func (k *bookkeeper) settle(err error) error {
	switch info, _ := apierr.From(err); {
	case err == nil:
		k.held.Add(1)
		k.next[ledgerTopic]++
	case info.Reason == apierr.ReasonConflict:
		k.conflicts.Add(1)
		k.next[ledgerTopic], _ = info.Uint(apierr.KeyNext)
	default:
		return err
	}
	return nil
}

// scratch creates, fills and deletes one topic after another under one name.
type scratch struct {
	c               *crowd
	recorded, plain grpc.ClientConnInterface // to the first proxy
	id              uint64                   // of the last topic
}

// live creates, fills and deletes the topic for the nth time. When n is 0, the first write creates the topic
// implicitly. Every round uses the same request ids for different records.
func (s *scratch) live(n int) error {
	const records = 10
	c, topics := s.c, logv1.NewTopicsClient(s.recorded)
	if n > 0 {
		if err := c.w.createTopic(c.ctx, scratchTopic); err != nil {
			return err
		}
	}
	for i := range records {
		ctx := metadata.AppendToOutgoingContext(c.ctx, "logd-request-id", fmt.Sprint(scratchTopic, i))
		if _, err := topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: scratchTopic, Record: numbered(1000+n, i).Record}); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
	}
	if n > 0 {
		_, err := topics.Consume(c.ctx, &logv1.TopicConsumeRequest{Topic: scratchTopic, TopicId: s.id})
		if err := notFound("a read with the old id", err); err != nil {
			return err
		}
	}
	offsets, err := topics.GetOffsets(c.ctx, &logv1.TopicOffsetsRequest{Topic: scratchTopic})
	if err != nil {
		return fmt.Errorf("get offsets: %w", err)
	}
	s.id = offsets.GetTopicId()
	if err := addLog(c.ctx, c.record, s.recorded, history.Log{Node: c.w.proxy.Name, Topic: scratchTopic}, records); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	defer c.record.Deleted(scratchTopic)
	return s.delete(records)
}

// delete deletes the topic under a producer and a tail, which must both end with TOPIC_NOT_FOUND.
// The history leaves their calls out, since no log remains to compare them with.
func (s *scratch) delete(next uint64) error {
	g, ctx := errgroup.WithContext(s.c.ctx)
	conn := harness.InTopic(s.plain, scratchTopic)
	g.Go(func() error {
		return notFound("the tail", harness.Tail(ctx, conn, 0, func(*logv1.Record) bool { return true }))
	})
	g.Go(func() error {
		for ; ; next++ {
			offset, err := produce(ctx, conn, "late")
			if err != nil {
				return notFound("the producer", err)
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
			return unless(apierr.ReasonTopicNotFound, err)
		})
	})
	return g.Wait()
}

// notFound returns an error unless err is TOPIC_NOT_FOUND.
func notFound(call string, err error) error {
	if apierr.ReasonOf(err) == apierr.ReasonTopicNotFound {
		return nil
	}
	return errors.Join(fmt.Errorf("%s did not get TOPIC_NOT_FOUND", call), err)
}
