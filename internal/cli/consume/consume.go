// Package consume reads a topic from an offset, a time or a cursor, and sets where cursors and queues begin.
package consume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// Options selects the records that Range reads.
type Options struct {
	From    syntax.Start
	Follow  bool          // wait for new records at the end of the topic
	Limit   uint64        // the most records to read; 0: no limit
	Timeout time.Duration // for finding the first offset
}

// Range calls show for each record that o selects.
func Range(ctx context.Context, topic *client.Topic, o Options, show func(*logv1.Record) error) error {
	lookupCtx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	topic, err := topic.Pin(lookupCtx) // so that the offsets below are never used on a recreated topic of the same name
	if err != nil {
		return err
	}
	log, err := topic.Offsets(lookupCtx)
	if err != nil {
		return err
	}
	from, err := resolve(lookupCtx, topic, o.From, log)
	if err != nil {
		return err
	}
	if o.From.Exact && from > log.Next && !o.Follow {
		if log, err = confirmEnd(lookupCtx, topic, from, log); err != nil {
			return err
		}
	}
	if o.From.Exact && (from > log.Next && !o.Follow || from < log.Lowest) {
		return fmt.Errorf("offset %d is outside the log, which has [%d, %d)", from, log.Lowest, log.Next)
	}
	to := log.Next
	if o.Follow {
		to = math.MaxUint64
	}
	if o.Limit > 0 && to-min(from, to) > o.Limit {
		to = from + o.Limit
	}
	if !o.Follow {
		return topic.ConsumeRange(ctx, from, to, show)
	}
	return topic.FollowRange(ctx, from, to, show)
}

// confirmEnd returns the topic's offsets, given offsets that end before from. Those may come from a node that lags, and
// only a leader can tell that a record does not exist. A linearizable read beyond every log gets the leader's range.
func confirmEnd(ctx context.Context, topic *client.Topic, from uint64, seen client.Offsets) (client.Offsets, error) {
	_, err := topic.ReadLinearizable(ctx, math.MaxInt64)
	info, _ := apierr.From(err)
	if outside, ok := errors.AsType[apierr.OutOfRange](info.Err()); ok {
		return client.Offsets{Lowest: outside.Lowest, Next: outside.Next}, nil
	}
	return seen, fmt.Errorf("cannot tell whether offset %d exists: a node has [%d, %d), and no leader has confirmed that end: %w",
		from, seen.Lowest, seen.Next, err)
}

// One shows the record at offset by a linearizable read.
func One(ctx context.Context, topic *client.Topic, timeout time.Duration, offset uint64, show func(*logv1.Record) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := topic.ReadLinearizable(ctx, offset)
	if err != nil {
		return err
	}
	return show(r)
}

// resolve resolves s to an offset in the topic. The parameter log is the topic's range of readable offsets.
func resolve(ctx context.Context, topic *client.Topic, s syntax.Start, log client.Offsets) (uint64, error) {
	if ns := s.UnixNano(); ns != nil {
		return topic.OffsetAt(ctx, time.Unix(0, *ns))
	}
	return s.Resolve(log.Lowest, log.Next, 0), nil
}

// resolveAtLeader calls resolve with the leader's offsets, so that "latest" comes after every acknowledged record.
func resolveAtLeader(ctx context.Context, topic *client.Topic, s syntax.Start) (uint64, error) {
	t, err := topic.Describe(ctx)
	if err != nil {
		return 0, err
	}
	return resolve(ctx, topic, s, client.Offsets{Lowest: t.GetLowest(), Next: t.GetNext()})
}

// Rewind moves a cursor, or creates it. before is nil for a new one. The topic's client must reach a proxy or the leader.
func Rewind(ctx context.Context, topic *client.Topic, name string, to syntax.Start) (before, after *logv1.Cursor, err error) {
	cursor := topic.Cursor(name)
	if before, err = cursor.Describe(ctx); err != nil && apierr.ReasonOf(err) != apierr.ReasonCursorNotFound {
		return nil, nil, err
	}
	offset, err := resolveAtLeader(ctx, topic, to)
	if err == nil {
		after, err = cursor.Rewind(ctx, offset)
	}
	return before, after, err
}

// CreateQueue creates a queue, and fails if it exists. The topic's client must reach a proxy or the leader.
func CreateQueue(ctx context.Context, topic *client.Topic, name record.Consumer, from syntax.Start, s *logv1.QueueSettings) (*logv1.Queue, error) {
	q := topic.Queue(name.Name)
	if _, err := q.Describe(ctx); err == nil {
		return nil, fmt.Errorf("%s exists already; 'logd queue set' changes it", name)
	} else if apierr.ReasonOf(err) != apierr.ReasonQueueNotFound {
		return nil, err
	}
	offset, err := resolveAtLeader(ctx, topic, from)
	if err != nil {
		return nil, err
	}
	return q.EnsureAt(ctx, offset, s)
}
