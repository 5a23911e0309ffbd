package main

import (
	"context"
	"fmt"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const (
	queueName  = "work"
	retryPause = 300 * time.Millisecond

	produceTimeout = 5 * time.Second // the client retries a refused produce for so long
)

func hasReason(err error, r apierr.Reason) bool {
	info, _ := apierr.From(err)
	return info.Reason == r
}

func (s *soak) create(ctx context.Context, t *topic) error {
	t.seed, s.topics[t.name] = s.seed, t
	return s.manage(ctx, "create "+t.name, func(ctx context.Context, c *client.Client) error {
		settings := client.TopicSettings{RetainAge: &t.age, RetainSize: &t.size, KeepUnfinished: &t.hasJobs}
		if t.hasKeys {
			settings.Keys = new(client.KeysNewest)
			settings.TombstoneAge = new(tombstoneAge)
		}
		_, err := c.Topic(t.name).CreateWith(ctx, settings)
		if hasReason(err, apierr.ReasonTopicExists) {
			return nil
		}
		return err
	})
}

// produce sends n new records, or else those that still await their acknowledgement.
func (s *soak) produce(ctx context.Context, t *topic, n int) (err error) {
	var first, next uint64
	var isScheduled bool
	t.locked(func() {
		first = t.acked
		isScheduled = t.hasJobs && first%(20*batchSize+1) == 0
		if isScheduled {
			n = 1
		}
		for next = first + uint64(n); uint64(len(t.records)) < next; {
			t.records = append(t.records, fate{sentAt: time.Now(), isScheduled: isScheduled})
		}
	})
	part := s.proxy.Topic(t.name).Part()
	for offset := first; offset < next; offset++ {
		part.Records = append(part.Records, &logv1.Record{Key: t.key(offset), Value: t.value(offset)})
	}
	ctx, cancel := context.WithTimeout(ctx, produceTimeout)
	defer cancel()
	var got []uint64
	if id := fmt.Sprintf("%s-%d", t.name, first); isScheduled {
		got, err = s.proxy.Schedule(ctx, id, "", client.After(forever/2), part)
	} else {
		got, err = s.proxy.ProduceBatch(ctx, id, part)
	}
	if err == nil && got[0] != first {
		s.fail(fmt.Errorf("record %d of %s was acknowledged at offset %d", first, t.name, got[0]))
	}
	t.locked(func() {
		t.refusal = err
		if err == nil {
			t.acked = next
		}
	})
	return err
}

func (s *soak) write(ctx context.Context, t *topic) {
	for ; ctx.Err() == nil; harness.Sleep(ctx, t.pause) {
		if s.produce(ctx, t, batchSize) != nil {
			harness.Sleep(ctx, retryPause)
		}
	}
}

// work finishes jobs. It rests for longer than the topic's age now and then, so that retention has to wait for it.
func (s *soak) work(ctx context.Context, t *topic, worker string) {
	q := s.proxy.Topic(t.name).Queue(queueName)
	for began := time.Now(); ctx.Err() == nil; harness.Sleep(ctx, retryPause) {
		if time.Since(began)/(3*t.age)%3 == 2 {
			continue
		}
		jobs, err := q.Receive(ctx, client.ReceiveOptions{Worker: worker, Max: 100})
		if err != nil || len(jobs) == 0 {
			continue
		}
		var receipts []string
		for _, job := range jobs {
			offset := job.GetRecord().GetOffset()
			if err := t.checkRecord(offset, job.GetRecord()); err != nil {
				s.fail(fmt.Errorf("worker: %w", err))
				return
			}
			t.locked(func() { t.records[offset].isDelivered = true })
			receipts = append(receipts, job.GetReceipt())
		}
		_, _ = q.Ack(ctx, receipts...) // after a failure, the jobs come again
	}
}
