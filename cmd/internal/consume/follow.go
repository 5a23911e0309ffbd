package consume

import (
	"context"
	"errors"
	"math"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// follower shows the records of one or several partitions as they arrive.
type follower struct {
	Options

	mu      sync.Mutex // guards the fields below
	show    func(*uint32, *logv1.Record) error
	matcher *scan.Matcher
	shown   uint64
	ended   error
}

// tail is the progress in one partition.
type tail struct{ topicID, next uint64 }

func follow(ctx context.Context, topic *client.Topic, o Options, show func(*uint32, *logv1.Record) error) error {
	f := &follower{Options: o, show: show, matcher: o.Filter.Matcher()}
	at, err := beginTail(ctx, topic, o.From)
	_, isPartitioned := scan.AsPartitioned(err)
	switch {
	case err == nil && o.Until != nil:
		err = f.read(ctx, topic, nil, at)
	case err == nil:
		err = f.readAll(ctx, topic.WithID(at.topicID), client.AtOffset(at.next), at)
	case isPartitioned && o.Until == nil && !o.From.Exact:
		err = f.readAll(ctx, topic, bound(o.From), nil)
	}
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

func beginTail(ctx context.Context, topic *client.Topic, start syntax.Start) (*tail, error) {
	topic, err := topic.Pin(ctx) // so that the offsets below are never used on a recreated topic of the same name
	if err != nil {
		return nil, err
	}
	log, err := topic.StableOffsets(ctx)
	if err != nil {
		return nil, err
	}
	from, err := resolve(ctx, topic, start, log)
	if err != nil {
		return nil, err
	}
	if start.Exact && from < log.Lowest {
		return nil, apierr.OutOfRange{Offset: from, Lowest: log.Lowest, Next: log.Next}
	}
	return &tail{topic.ID(), from}, nil
}

// readAll follows a topic with all the partitions that it has or gets. If it has one so far, at is the progress there.
func (f *follower) readAll(ctx context.Context, topic *client.Topic, from client.Bound, at *tail) error {
	isWhole := false
	err := topic.FollowPartitions(ctx, from, func(partition *uint32, r *logv1.Record) error {
		if partition != nil {
			isWhole = true
		} else if at != nil {
			at.next = r.GetOffset() + 1
		}
		return f.pass(partition, r)
	})
	if refusal, ok := scan.AsPartitioned(err); ok && refusal.Why == "" && !isWhole && f.Connect != nil {
		return f.readPartitions(ctx, topic, refusal, at)
	}
	return err
}

// read follows one partition, and advances at.
func (f *follower) read(ctx context.Context, topic *client.Topic, partition *uint32, at *tail) error {
	until := uint64(math.MaxUint64)
	if f.Until != nil {
		until = f.Until.Offset
	}
	return topic.WithID(at.topicID).FollowRange(ctx, at.next, until, func(r *logv1.Record) error {
		at.next = r.GetOffset() + 1
		return f.pass(partition, r)
	})
}

// pass is deliver for any goroutine. After its first error it shows nothing more.
func (f *follower) pass(partition *uint32, r *logv1.Record) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended == nil {
		f.ended = f.deliver(partition, r)
	}
	return f.ended
}

// deliver shows r if it matches, and returns errEnd after the last record. The caller holds mu.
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

// mayPass reports whether a read has failed only because its server is busy or restarting.
func mayPass(err error) bool {
	switch apierr.ReasonOf(err) {
	case apierr.ReasonDraining, apierr.ReasonNotRead, apierr.ReasonBehind, apierr.ReasonOverloaded:
		return true
	}
	return apierr.Unreached(err) && !client.RefusedByTLS(err)
}
