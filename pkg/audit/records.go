package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Records yields records with their append times, oldest first. An error ends it.
type Records = iter.Seq2[*logv1.Record, error]

// ReadTopic yields the records that the topic has when the iteration begins. It needs a proxy or the leader.
// To verify them, prefer [VerifyTopic].
func ReadTopic(ctx context.Context, topic *client.Topic) Records {
	return func(yield func(*logv1.Record, error) bool) {
		(&topicReader{topic: topic, keepsRecords: true}).all(ctx)(yield)
	}
}

// topicReader reads a topic once, and notes how far retention has deleted it.
type topicReader struct {
	topic     *client.Topic
	described *logv1.Topic // the read ends where this does
	lowest    uint64       // the topic's lowest offset, as the read has last seen it
	// keepsRecords means that the caller owns each record. Otherwise a record is valid only until the caller asks for the next.
	keepsRecords bool
}

// all describes the topic, and yields its records.
func (tr *topicReader) all(ctx context.Context) Records {
	return func(yield func(*logv1.Record, error) bool) {
		// The leader names the end. By the offsets of a follower that lags, the newest records would seem removed.
		t, err := describe(ctx, tr.topic)
		if err != nil {
			yield(nil, err)
			return
		}
		tr.described = t
		tr.from(ctx, 0)(yield)
	}
}

// describe is Topic.Describe, but tells a missing permission from a missing topic. It refuses several partitions.
// While a Kafka transaction is open, the description ends with the last plain or committed record, and all before that are decided.
func describe(ctx context.Context, topic *client.Topic) (*logv1.Topic, error) {
	t, err := topic.Describe(ctx)
	if apierr.ReasonOf(err) == apierr.ReasonTopicNotFound {
		_, refusal := topic.Offsets(ctx)
		err = cmp.Or(refusal, err)
	}
	if err != nil {
		return t, err
	}
	if err := topiclist.CheckSingle(t); err != nil || t.GetUndecided() == 0 {
		return t, err
	}
	end := t.GetNext()
	t.Next -= t.GetUndecided()
	// The scan waits for the transactions that precede its record, or names them.
	newest := client.Range{NewestFirst: true, Limit: 1}
	return t, topic.WithID(cmp.Or(topic.ID(), t.GetId())).Scan(ctx, newest, func(r *logv1.Record) error {
		t.Next = min(max(t.GetNext(), r.GetOffset()+1), end)
		return nil
	})
}

var errStopped = errors.New("the iteration has stopped")

// from yields the records from an offset to the end of the description. It skips what is deleted meanwhile.
func (tr *topicReader) from(ctx context.Context, offset uint64) Records {
	t := tr.described
	topic := tr.topic.WithID(cmp.Or(tr.topic.ID(), t.GetId())).WithTimes()
	read := topic.VisitRange
	if tr.keepsRecords {
		read = topic.ConsumeRange
	}
	return func(yield func(*logv1.Record, error) bool) {
		tr.lowest = t.GetLowest()
		next := max(offset, tr.lowest)
		for {
			first := next
			err := read(ctx, first, t.GetNext(), func(r *logv1.Record) error {
				if r.GetAppendTime() == 0 && !isPlaceholder(r) {
					return protocol.TooOld(fmt.Sprintf("the server that has sent offset %d without its append time", r.GetOffset()))
				}
				next = r.GetOffset() + 1
				if !yield(r, nil) {
					return errStopped
				}
				return nil
			})
			if err == nil || errors.Is(err, errStopped) {
				return
			}
			info, _ := apierr.From(err)
			outside, isOutside := errors.AsType[apierr.OutOfRange](info.Err())
			switch {
			case isOutside && outside.Lowest > next:
				tr.lowest = outside.Lowest
				next = outside.Lowest
			case info.Reason == apierr.ReasonTombstonesMissed && next > first: // that matters only to a copy of the keys' state
			default:
				yield(nil, err)
				return
			}
		}
	}
}

// isPlaceholder also checks the value of the only header. No hash covers it, so it could otherwise carry any text.
func isPlaceholder(r *logv1.Record) bool {
	return client.IsErased(r) && !r.GetTombstone() && string(r.GetHeaders()[0].GetValue()) == "true"
}

// cursor steps through Records.
type cursor struct {
	record *logv1.Record // nil before the first record and after the last
	next   func() (*logv1.Record, error, bool)
	stop   func()
}

func pull(records Records) *cursor {
	next, stop := iter.Pull2(records)
	return &cursor{next: next, stop: stop}
}

func (c *cursor) advance() (err error) {
	c.record, err, _ = c.next()
	return err
}
