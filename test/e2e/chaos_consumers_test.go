package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// jobsTopic is the topic that the cursors and queues of a workload read.
const jobsTopic = "jobs"

// copyingConsumer is the name of one cursor and one queue. Their clients mark each record as done in the same batch
// that produces its output records.
const copyingConsumer = "copying"

// chaosConsumer is a naive client of a cursor or a queue. At times it drops a record, as if it had died.
type chaosConsumer struct {
	logv1.TopicsClient
	c             *workload
	name, done    string
	number, count int    // the client's number, and how many outputs it has sent
	patienceMs    uint32 // set once the servers have shown that they know standbys
}

// startConsumers starts a producer of jobsTopic, and two clients each for three cursors and two queues. The returned
// function stops the producer, and waits until all records are finished.
func (c *workload) startConsumers() (drain func()) {
	o := consumerWorld{c.w, logv1.NewTopicsClient(c.w.recordedConn(c.recorder, "settings", c.w.proxy, appPrincipal))}
	topics := append(outputTopics(jobsTopic), jobsTopic)
	c.extraTopics = append(c.extraTopics, topics...)
	o.createTopics(topics...)
	o.createQueue(jobsTopic, "plain", false)
	o.createQueue(jobsTopic, copyingConsumer, false)
	kinds := []struct {
		name string
		step func(*chaosConsumer) error
	}{{"plain", (*chaosConsumer).next}, {copyingConsumer, (*chaosConsumer).next}, {"streaming", (*chaosConsumer).stream}, {"plain", (*chaosConsumer).receive}, {copyingConsumer, (*chaosConsumer).receive}}
	for i := range 2 * len(kinds) {
		k := &chaosConsumer{TopicsClient: logv1.NewTopicsClient(o.recordedConn(c.recorder, fmt.Sprint("consumer ", i), o.proxy, appPrincipal)), c: c, name: kinds[i/2].name, number: 501 + i}
		c.wg.Go(func() {
			for !c.isStopped() {
				if err := kinds[i/2].step(k); err != nil && !c.isStopped() {
					c.fail(fmt.Errorf("consumer %d: %w", i, err))
				}
			}
		})
	}
	var isDraining atomic.Bool
	produced := make(chan struct{})
	producer := logv1.NewLogClient(harness.InTopic(o.recordedConn(c.recorder, jobsTopic, o.proxy, appPrincipal), jobsTopic))
	c.wg.Go(func() {
		defer close(produced)
		for i := 0; !isDraining.Load() && !c.isStopped(); i++ {
			c.produce(500, i, producer)
			harness.Sleep(c.ctx, rand.N(150*time.Millisecond))
		}
	})
	return func() {
		isDraining.Store(true)
		<-produced
		o.until("the consumers have finished", func() error {
			if c.isStopped() {
				return nil
			}
			return o.checkNoLag(jobsTopic, len(kinds))
		})
	}
}

func (k *chaosConsumer) next() error {
	resp, err := k.Consume(k.c.stopCtx, &logv1.TopicConsumeRequest{Topic: jobsTopic, Cursor: k.name, Done: k.done, WaitMs: 1000, TakeOverAfterMs: k.patienceMs})
	sent := k.done
	k.done = resp.GetDone()
	switch {
	case resp.GetStandby():
		k.patienceMs = 1000
	case resp.GetRecord() == nil:
	case rand.IntN(40) == 0: // it has died, so the next reader waits for its turn to end
		k.done = ""
	case rand.IntN(6) == 0 && sent != "": // the response was lost
		k.done = sent
	case k.name == copyingConsumer:
		return k.output(k.done)
	case rand.IntN(3) == 0:
		_, err = k.Commit(k.c.ctx, &logv1.CommitRequest{Topic: jobsTopic, Cursor: k.name, Done: k.done})
	}
	return err
}

// stream consumes and commits a random number of records as the exclusive owner of the cursor. The client may lose the
// cursor while the proxy is paused, which is not an error.
func (k *chaosConsumer) stream() error {
	ctx, cancel := context.WithCancel(k.c.stopCtx)
	defer cancel()
	s, err := k.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: jobsTopic, Cursor: k.name, Exclusive: true, WithBatches: rand.IntN(2) == 0})
	for err == nil && rand.IntN(40) > 0 {
		var resp *logv1.ConsumeResponse
		resp, err = s.Recv()
		tokens := resp.GetDoneTokens()
		if len(tokens) == 0 {
			tokens = []string{resp.GetDone()}
		}
		for ; err == nil && len(tokens) > 0; tokens = tokens[1:] {
			_, err = k.Commit(ctx, &logv1.CommitRequest{Topic: jobsTopic, Cursor: k.name, Done: tokens[0]})
		}
	}
	return ignoreReason(apierr.ReasonCursorMoved, err)
}

func (k *chaosConsumer) receive() error {
	worker := []string{"", fmt.Sprint(k.number)}[k.number%2]
	resp, err := k.Receive(k.c.stopCtx, &logv1.ReceiveRequest{Topic: jobsTopic, Queue: k.name, Worker: worker, MaxRecords: 3, WaitMs: 1000})
	for held := resp.GetDeliveries(); len(held) > 0; held = held[1:] {
		d := held[0]
		if rand.IntN(20) == 0 {
			harness.Sleep(k.c.ctx, 2*shortLease)
		}
		ack := &logv1.AckRequest{Topic: jobsTopic, Queue: k.name, Receipts: []string{d.GetReceipt()}}
		switch {
		case err != nil || rand.IntN(10) == 0:
		case rand.IntN(10) == 0:
			ack.Action = logv1.AckAction_ACK_ACTION_RETRY
			_, err = k.Ack(k.c.ctx, ack)
		case k.name == copyingConsumer:
			err = k.output(d.GetReceipt())
		default:
			if len(held) == 1 {
				ack.NextRecords, ack.Worker = rand.Uint32N(3), worker
			}
			var acked *logv1.AckResponse
			acked, err = k.Ack(k.c.ctx, ack)
			held = append(held, acked.GetDeliveries()...)
		}
	}
	return ignoreJobLimit(err)
}

// output marks an input record as done and, in the same batch, appends a record to each of two topics. It appends
// nothing if the other client has finished that input first.
func (k *chaosConsumer) output(done string) error {
	k.count++
	ctx := metadata.AppendToOutgoingContext(k.c.ctx, "logd-request-id", fmt.Sprint("output ", k.number, k.count))
	_, err := k.ProduceBatch(ctx, outputRequest(jobsTopic, numberedRequest(k.number, k.count).Record.Value, done))
	if err == nil {
		k.c.appended.Add(2)
	}
	return ignoreReason(apierr.ReasonAlreadyDone, err)
}
