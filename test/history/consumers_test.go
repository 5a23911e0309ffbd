package history_test

import (
	"context"
	"slices"
	"testing"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/history"
)

// jobs is the content of the topic that the consumers read.
const jobs = "ab"

// job returns the record at an offset of the topic "jobs", and the token that marks it as done.
func job(queue bool, offset int) (*logv1.Record, string) {
	rec := letters(jobs)[offset]
	rec.Offset = uint64(offset)
	m := record.Mark{Consumer: record.Consumer{Topic: "jobs", Name: "c", Queue: queue}, Epoch: record.CheckOf(int64(offset)), Offset: record.Offset(offset)}
	if !queue {
		m.Offset++
	}
	return rec, m.Token()
}

func (p *script) next(done string, offset int) string {
	rec, token := job(false, offset)
	_, _ = p.client("x", &logv1.ConsumeResponse{Record: rec, Done: token}).Consume(p.ctx, &logv1.TopicConsumeRequest{Topic: "jobs", Cursor: "c", Done: done})
	return token
}

func (p *script) commit(done string) {
	_, _ = p.client("x", &logv1.CommitResponse{}).Commit(p.ctx, &logv1.CommitRequest{Done: done})
}

func (p *script) receive(offset int) string {
	rec, token := job(true, offset)
	_, _ = p.client("x", &logv1.ReceiveResponse{Deliveries: []*logv1.Delivery{{Record: rec, Receipt: token}}}).Receive(p.ctx, &logv1.ReceiveRequest{})
	return token
}

func (p *script) ack(answer any, receipts ...string) {
	if result, ok := answer.(logv1.AckResult); ok {
		answer = &logv1.AckResponse{Results: slices.Repeat([]logv1.AckResult{result}, len(receipts))}
	}
	_, _ = p.client("x", answer).Ack(p.ctx, &logv1.AckRequest{Receipts: receipts})
}

func (p *script) output(done, letter string, answer any) {
	_, _ = p.client("x", answer).Produce(p.ctx, &logv1.TopicProduceRequest{Topic: "out", Record: letters(letter)[0], Done: done})
}

func TestConsumerViolationsAreFound(t *testing.T) {
	lost, ok := context.DeadlineExceeded, logv1.AckResult_ACK_RESULT_OK
	for name, c := range map[string]faultCase{
		"an acknowledged record is redelivered": {history.Redelivered, func(p *script, fault int) {
			p.ack([]any{lost, ok}[fault], p.receive(0))
			p.ack(ok, p.receive(1), p.receive(0))
		}},
		"a cursor falls behind a commit": {history.Redelivered, func(p *script, fault int) {
			done := p.next(p.next("", 0), 1)
			p.commit([]string{"", done}[fault])
			p.next("", 0)
			p.commit(done)
		}},
		"a queue leaves a record out": {history.Skipped, func(p *script, fault int) {
			p.ack(ok, p.receive(1), p.receive(fault))
		}},
		"a dead worker's record is not redelivered": {history.Skipped, func(p *script, fault int) {
			p.receive(0)
			p.ack(ok, p.receive(1), p.receive(fault))
		}},
		"a cursor commits on delivery": {history.Skipped, func(p *script, fault int) {
			p.commit(p.next([]string{p.next("", 0), ""}[fault], 1))
		}},
		"a second output": {history.ExactlyOnce, func(p *script, fault int) {
			p.output(p.receive(0), "x", lost)
			p.output(p.receive(0), "y", &logv1.ProduceResponse{Offset: uint64(fault)})
			p.ack(ok, p.receive(1))
			p.setLog("out", "xy"[1-fault:])
		}},
		"done without an output": {history.ExactlyOnce, func(p *script, fault int) {
			done := p.next("", 0)
			p.output(done, "x", lost)
			p.output(done, "y", apierr.AlreadyDone{})
			p.commit(p.next(done, 1))
			p.setLog("out", "x"[fault:])
		}},
	} {
		faultCase{c.rule, func(p *script, fault int) {
			p.write("x", "jobs", jobs[:1], nil, 0)
			p.write("x", "jobs", jobs[1:], nil, 1)
			p.setLog("jobs", jobs)
			c.run(p, fault)
		}}.check(t, name)
	}
}
