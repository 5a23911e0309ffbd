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

// play records calls of Topics whose answers the test dictates. Each letter is a record.
type play struct {
	grpc.ClientConnInterface
	*history.Recorder
	ctx    context.Context
	answer any // a message or an error
}

func (p *play) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	if err, ok := p.answer.(error); ok {
		return err
	}
	proto.Merge(reply.(proto.Message), p.answer.(proto.Message))
	return nil
}

func (p *play) client(session string, answer any) logv1.TopicsClient {
	time.Sleep(time.Second)
	p.answer = answer
	return logv1.NewTopicsClient(p.Conn(p, history.Caller{Name: session, Session: session}))
}

func letters(s string) (records []*logv1.Record) {
	for i := range len(s) {
		records = append(records, &logv1.Record{Value: []byte{s[i]}})
	}
	return records
}

func (p *play) write(session, topic, letter string, expected *uint64, answer any) {
	if offset, ok := answer.(int); ok {
		answer = &logv1.ProduceResponse{Offset: uint64(offset)}
	}
	ctx := metadata.AppendToOutgoingContext(p.ctx, "logd-request-id", letter)
	_, _ = p.client(session, answer).Produce(ctx, &logv1.TopicProduceRequest{Topic: topic, Record: letters(letter)[0], ExpectedOffset: expected})
}

// batch sends the records "a" and "b" to the topic "orders", and the record "c" to the topic "audit".
func (p *play) batch(answer any) {
	_, _ = p.client("batch", answer).ProduceBatch(p.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{
		{Topic: "orders", Records: letters("ab")}, {Topic: "audit", Records: letters("c")},
	}})
}

func (p *play) ends(session, topic string, next uint64) {
	_, _ = p.client(session, &logv1.TopicOffsetsResponse{Next: next}).GetOffsets(p.ctx, &logv1.TopicOffsetsRequest{Topic: topic})
}

func (p *play) holds(topic, content string) {
	l := history.Log{Node: "n", Topic: topic}
	for _, rec := range letters(content) {
		l.Records = append(l.Records, history.Record{Sum: history.Sum(rec)})
	}
	p.AddLog(l)
}

// Each history is correct, except for one lie that breaks one rule.
func TestLiesAboutTopicsAreFound(t *testing.T) {
	lost, zero := context.DeadlineExceeded, proto.Uint64(0)
	for name, c := range map[string]lying{
		"a position for an offset": {history.Acknowledged, func(p *play, lie int) {
			p.batch(&logv1.ProduceBatchResponse{Offsets: []uint64{0, uint64(2 * lie)}})
			p.holds("orders", "ab")
			p.holds("audit", "c")
		}},
		"a record in the unnamed log": {history.Stranger, func(p *play, lie int) {
			p.write("x", "orders", "a", nil, lost)
			p.holds([]string{"orders", "default"}[lie], "a")
		}},
		"a record survives the deletion": {history.Stranger, func(p *play, lie int) {
			p.write("x", "orders", "a", nil, 0)
			p.holds("orders", "a")
			p.Deleted("orders")
			p.write("x", "orders", "b", nil, lie)
			p.holds("orders", "ab"[1-lie:])
		}},
		"half a batch": {history.Atomic, func(p *play, lie int) {
			p.batch(lost)
			p.holds("orders", "ab")
			p.holds("audit", "c"[lie:])
		}},
		"a record inside a batch": {history.Atomic, func(p *play, lie int) {
			p.batch(lost)
			p.write("x", "orders", "d", nil, lost)
			p.holds("orders", []string{"abd", "adb"}[lie])
			p.holds("audit", "c")
		}},
		"a batch appears in two steps": {history.Atomic, func(p *play, lie int) {
			p.batch(lost)
			p.ends("x", "orders", 2)
			p.ends([]string{"y", "x"}[lie], "audit", 0)
			p.holds("orders", "ab")
			p.holds("audit", "c")
		}},
		"a session holds within a topic only": {history.Causal, func(p *play, lie int) {
			p.write("other", "audit", "a", nil, 0)
			p.write("x", "orders", "b", nil, 0)
			p.ends([]string{"y", "x"}[lie], "audit", 0)
			p.holds("audit", "a")
			p.holds("orders", "b")
		}},
		"a condition is ignored": {history.Condition, func(p *play, lie int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(lie)), 0)
			p.holds("orders", "a")
		}},
		"a condition is ignored without an answer": {history.Condition, func(p *play, lie int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(lie)), lost)
			p.holds("orders", "a")
		}},
		"a conflict without a cause": {history.Condition, func(p *play, lie int) {
			p.write("x", "orders", "a", proto.Uint64(uint64(1-lie)), apierr.Conflict{Topic: "orders"})
		}},
		"a request conflicts with itself": {history.Condition, func(p *play, lie int) {
			p.write("x", "orders", "a", zero, lost)
			p.write("x", "orders", "ba"[lie:][:1], zero, apierr.Conflict{Topic: "orders", Next: 1})
			p.holds("orders", "a")
		}},
		"a stale conflict": {history.Linearizable, func(p *play, lie int) {
			p.write("x", "orders", "a", nil, 0)
			p.write("y", "orders", "b", proto.Uint64(5), apierr.Conflict{Topic: "orders", Next: uint64(1 - lie)})
			p.holds("orders", "a")
		}},
		"a record is appended in spite of its conflict": {history.NotSent, func(p *play, lie int) {
			p.write("x", "orders", "a", proto.Uint64(5), apierr.Conflict{Topic: "orders"})
			p.holds("orders", "a"[:lie])
		}},
	} {
		c.check(t, name)
	}
}

// lying makes a history with or without a lie that breaks the rule.
type lying struct {
	rule history.Rule
	run  func(p *play, lie int) // lie is 0 or 1
}

func (c lying) check(t *testing.T, name string) {
	for lie := range 2 {
		testutil.Bubble(t, func(t *testing.T) {
			p := &play{Recorder: history.NewRecorder(), ctx: t.Context()}
			c.run(p, lie)
			var file bytes.Buffer
			require.NoError(t, p.History().Write(&file))
			h, err := history.Read(&file)
			require.NoError(t, err)
			if report := history.Check(h); lie == 0 {
				require.NoError(t, report.Err(), name)
			} else {
				require.Contains(t, slices.Collect(maps.Keys(report.Count)), c.rule, "%s: %v", name, report.Err())
			}
		})
	}
}
