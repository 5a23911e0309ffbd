// Package consume reads a topic from an offset, a time or a cursor, and sets where cursors and queues begin.
package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Options selects the records that Range reads.
type Options struct {
	From         syntax.Start
	Until        *syntax.Start // exclusive; nil: the end of the topic. With Follow, it must be an offset
	Newest       bool          // newest first
	Filter       scan.Filter
	Follow       bool   // wait for new records at the end of the topic
	Limit        uint64 // the most records to show; 0: no limit
	Linearizable bool   // read only the record at the offset From
}

// IsReversed returns whether a range ends before it begins, whatever the topic contains.
func (o Options) IsReversed() bool {
	isBefore := func(until, from time.Time) bool { return !until.IsZero() && until.Before(from) }
	if isBefore(o.Filter.TimeUntil, o.Filter.TimeFrom) {
		return true
	}
	if o.Until == nil {
		return false
	}
	return isBefore(o.Until.Time, o.From.Time) || o.Until.Exact && o.Until.Offset < o.From.Offset
}

// Range calls show for each record that o selects.
func Range(ctx context.Context, topic *client.Topic, o Options, show func(*logv1.Record) error) error {
	return RangePartitions(ctx, topic, o, func(_ *uint32, r *logv1.Record) error { return show(r) })
}

// RangePartitions is like Range, but also passes each record's partition if the topic has several. Calls of show never overlap.
func RangePartitions(ctx context.Context, topic *client.Topic, o Options, show func(*uint32, *logv1.Record) error) error {
	switch {
	case o.Linearizable:
		r, err := topic.ReadLinearizable(ctx, o.From.Offset)
		if err != nil {
			return err
		}
		return show(nil, r)
	case o.Follow:
		return explainRange(follow(ctx, topic, o, show))
	}
	r := client.Range{
		NewestFirst: o.Newest, Limit: o.Limit,
		TimeFrom: o.Filter.TimeFrom, TimeUntil: o.Filter.TimeUntil, Key: o.Filter.Key, Header: o.Filter.Header, Text: o.Filter.Text,
	}
	r.From, r.Until = o.Bounds()
	return explainRange(topic.ScanPartitions(ctx, r, show))
}

// Bounds returns From and Until for the client.
func (o Options) Bounds() (from, until client.Bound) {
	if o.Until != nil {
		until = cmp.Or(bound(*o.Until), client.AtOffset(0)) // nothing precedes "earliest"
	}
	return bound(o.From), until
}

func bound(s syntax.Start) client.Bound {
	switch {
	case s.Exact:
		return client.AtOffset(s.Offset)
	case s.FromEnd:
		return client.BeforeEnd(s.Last)
	}
	return client.AtTime(s.Time)
}

func explainRange(err error) error {
	info, _ := apierr.From(err)
	if outside, ok := errors.AsType[apierr.OutOfRange](info.Err()); ok {
		return fmt.Errorf("offset %d is outside the log, which has [%d, %d)", outside.Offset, outside.Lowest, outside.Next)
	}
	return err
}

// resolve resolves s to an offset in the topic. The parameter log is the topic's range of readable offsets.
func resolve(ctx context.Context, topic *client.Topic, s syntax.Start, log client.Offsets) (uint64, error) {
	if !s.Time.IsZero() || s.Last > 0 {
		return topic.OffsetOf(ctx, bound(s))
	}
	return s.Resolve(log.Lowest, log.Next, 0), nil
}

// Rewind moves a cursor, or creates it. before is nil for a new one. The topic's client must reach a proxy or the leader.
func Rewind(ctx context.Context, topic *client.Topic, name string, to syntax.Start) (before, after *logv1.Cursor, err error) {
	cursor := topic.Cursor(name)
	before, err = cursor.Describe(ctx)
	if err != nil && apierr.ReasonOf(err) != apierr.ReasonCursorNotFound {
		return nil, nil, err
	}
	after, err = cursor.RewindTo(ctx, bound(to))
	return before, after, err
}
