package consume

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// follower shows the records of a topic as they arrive.
type follower struct {
	Options
	show    func(*uint32, *logv1.Record) error
	matcher *scan.Matcher
	shown   uint64
}

func follow(ctx context.Context, topic *client.Topic, o Options, show func(*uint32, *logv1.Record) error) error {
	f := &follower{Options: o, show: show, matcher: o.Filter.Matcher()}
	pinned, from, err := beginTail(ctx, topic, o.From)
	refusal, isPartitioned := scan.AsPartitioned(err)
	switch {
	case err == nil && o.Until != nil:
		err = pinned.FollowRange(ctx, from, o.Until.Offset, func(r *logv1.Record) error { return f.deliver(nil, r) })
	case err == nil:
		err = pinned.FollowPartitions(ctx, client.AtOffset(from), f.deliver)
	case isPartitioned && o.Until == nil:
		err = topic.FollowPartitions(ctx, bound(o.From), f.deliver)
	case isPartitioned:
		err = scan.RefuseEnd(refusal)
	}
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// beginTail returns the topic with its id, and the offset at which to begin. It fails for several partitions.
func beginTail(ctx context.Context, topic *client.Topic, start syntax.Start) (*client.Topic, uint64, error) {
	topic, err := topic.Pin(ctx) // so that the offsets below are never used on a recreated topic of the same name
	if err != nil {
		return nil, 0, err
	}
	log, err := topic.StableOffsets(ctx)
	if err != nil {
		return nil, 0, err
	}
	from, err := resolve(ctx, topic, start, log)
	if err != nil {
		return nil, 0, err
	}
	if start.Exact && from < log.Lowest {
		return nil, 0, apierr.OutOfRange{Offset: from, Lowest: log.Lowest, Next: log.Next}
	}
	return topic, from, nil
}

// deliver shows r if it matches, and returns errEnd after the last record.
func (f *follower) deliver(partition *uint32, r *logv1.Record) error {
	if f.matcher != nil {
		if encoded, err := proto.Marshal(r); err != nil || !f.matcher.MatchRecord(encoded) {
			return err
		}
	}
	f.shown++
	if err := f.show(partition, r); err != nil || f.shown != f.Limit {
		return err
	}
	return errEnd
}
