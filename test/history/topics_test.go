package history_test

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/history"
)

// script records calls of Topics whose answers the test dictates. Each letter is a record.
type script struct {
	grpc.ClientConnInterface
	*history.Recorder
	ctx    context.Context
	answer any // a message or an error
}

func (p *script) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	if err, ok := p.answer.(error); ok {
		return err
	}
	proto.Merge(reply.(proto.Message), p.answer.(proto.Message))
	return nil
}

func (p *script) client(session string, answer any) logv1.TopicsClient {
	return logv1.NewTopicsClient(p.conn(session, answer))
}

// conn returns the connection for a call that comes a second after the last one.
func (p *script) conn(session string, answer any) *history.Conn {
	time.Sleep(time.Second)
	p.answer = answer
	return p.Conn(p, history.Caller{Name: session, Session: session})
}

func letters(s string) (records []*logv1.Record) {
	for i := range len(s) {
		records = append(records, &logv1.Record{Value: []byte{s[i]}})
	}
	return records
}

func (p *script) write(session, topic, letter string, expected *uint64, answer any) {
	if offset, ok := answer.(int); ok {
		answer = &logv1.ProduceResponse{Offset: uint64(offset)}
	}
	ctx := metadata.AppendToOutgoingContext(p.ctx, "logd-request-id", letter)
	_, _ = p.client(session, answer).Produce(ctx, &logv1.TopicProduceRequest{Topic: topic, Record: letters(letter)[0], ExpectedOffset: expected})
}

// batch sends the records "a" and "b" to the topic "orders", and the record "c" to the topic "audit".
func (p *script) batch(answer any) {
	_, _ = p.client("batch", answer).ProduceBatch(p.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{
		{Topic: "orders", Records: letters("ab")}, {Topic: "audit", Records: letters("c")},
	}})
}

func (p *script) getOffsets(session, topic string, next uint64) {
	_, _ = p.client(session, &logv1.TopicOffsetsResponse{Next: next}).GetOffsets(p.ctx, &logv1.TopicOffsetsRequest{Topic: topic})
}

func (p *script) setLog(topic, content string) {
	l := history.Log{Node: "n", Topic: topic}
	for _, rec := range letters(content) {
		l.Records = append(l.Records, history.Record{Sum: history.Sum(rec)})
	}
	p.AddLog(l)
}

// Each history is correct, except for one fault that breaks one rule.
func TestTopicViolationsAreFound(t *testing.T) {
	lost, zero := context.DeadlineExceeded, proto.Uint64(0)
	for name, c := range map[string]faultCase{
		"a position is returned instead of an offset": {history.Acknowledged, func(p *script, fault int) {
			p.batch(&logv1.ProduceBatchResponse{Offsets: []uint64{0, uint64(2 * fault)}})
			p.setLog("orders", "ab")
			p.setLog("audit", "c")
		}},
		"a record in the unnamed log": {history.Stranger, func(p *script, fault int) {
			p.write("x", "orders", "a", nil, lost)
			p.setLog([]string{"orders", "default"}[fault], "a")
		}},
		"a record survives the deletion": {history.Stranger, func(p *script, fault int) {
			p.write("x", "orders", "a", nil, 0)
			p.setLog("orders", "a")
			p.Deleted("orders")
			p.write("x", "orders", "b", nil, fault)
			p.setLog("orders", "ab"[1-fault:])
		}},
		"half a batch": {history.Atomic, func(p *script, fault int) {
			p.batch(lost)
			p.setLog("orders", "ab")
			p.setLog("audit", "c"[fault:])
		}},
		"another record splits a batch": {history.Atomic, func(p *script, fault int) {
			p.batch(lost)
			p.write("x", "orders", "d", nil, lost)
			p.setLog("orders", []string{"abd", "adb"}[fault])
			p.setLog("audit", "c")
		}},
		"a batch appears in two steps": {history.Atomic, func(p *script, fault int) {
			p.batch(lost)
			p.getOffsets("x", "orders", 2)
			p.getOffsets([]string{"y", "x"}[fault], "audit", 0)
			p.setLog("orders", "ab")
			p.setLog("audit", "c")
		}},
		"a session holds within a topic only": {history.Causal, func(p *script, fault int) {
			p.write("other", "audit", "a", nil, 0)
			p.write("x", "orders", "b", nil, 0)
			p.getOffsets([]string{"y", "x"}[fault], "audit", 0)
			p.setLog("audit", "a")
			p.setLog("orders", "b")
		}},
		"a condition is ignored": {history.Condition, func(p *script, fault int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(fault)), 0)
			p.setLog("orders", "a")
		}},
		"a condition is ignored without an answer": {history.Condition, func(p *script, fault int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(fault)), lost)
			p.setLog("orders", "a")
		}},
		"a conflict without a cause": {history.Condition, func(p *script, fault int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(1-fault)), apierr.Conflict{Topic: "orders"})
		}},
		"a request conflicts with itself": {history.Condition, func(p *script, fault int) {
			p.write("x", "orders", "a", zero, lost)
			p.write("x", "orders", "ba"[fault:][:1], zero, apierr.Conflict{Topic: "orders", Next: 1})
			p.setLog("orders", "a")
		}},
		"a stale conflict": {history.Linearizable, func(p *script, fault int) {
			p.write("x", "orders", "a", nil, 0)
			p.write("y", "orders", "b", proto.Uint64(5), apierr.Conflict{Topic: "orders", Next: uint64(1 - fault)})
			p.setLog("orders", "a")
		}},
		"a record is appended in spite of its conflict": {history.NotSent, func(p *script, fault int) {
			p.write("x", "orders", "a", proto.Uint64(5), apierr.Conflict{Topic: "orders"})
			p.setLog("orders", "a"[:fault])
		}},
	} {
		c.check(t, name)
	}
}

// faultCase makes a history with or without a fault that breaks the rule.
type faultCase struct {
	rule history.Rule
	run  func(p *script, fault int) // fault is 0 or 1
}

func (c faultCase) check(t *testing.T, name string) {
	for fault := range 2 {
		testutil.Bubble(t, func(t *testing.T) {
			p := &script{Recorder: history.NewRecorder(), ctx: t.Context()}
			c.run(p, fault)
			var file bytes.Buffer
			require.NoError(t, p.History().Write(&file))
			h, err := history.Read(&file)
			require.NoError(t, err)
			if report := history.Check(h); fault == 0 {
				require.NoError(t, report.Err(), name)
			} else {
				require.Contains(t, slices.Collect(maps.Keys(report.Count)), c.rule, "%s: %v", name, report.Err())
			}
		})
	}
}
