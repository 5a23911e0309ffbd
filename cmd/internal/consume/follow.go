package consume

import (
	"context"
	"errors"
	"math"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/scan"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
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
	if err == nil {
		err = f.read(ctx, topic, nil, at)
	}
	needsOffsets := o.Until != nil || o.From.Exact && at == nil
	if refusal, ok := scan.AsPartitioned(err); ok && !needsOffsets && o.Connect != nil {
		err = f.readPartitions(ctx, topic, refusal, at)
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
	log, err := topic.Offsets(ctx)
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

// read follows one partition, and advances at.
func (f *follower) read(ctx context.Context, topic *client.Topic, partition *uint32, at *tail) error {
	until := uint64(math.MaxUint64)
	if f.Until != nil {
		until = f.Until.Offset
	}
	return topic.WithID(at.topicID).FollowRange(ctx, at.next, until, func(r *logv1.Record) error {
		at.next = r.GetOffset() + 1
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.ended == nil {
			f.ended = f.deliver(partition, r)
		}
		return f.ended
	})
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

// readPartitions follows all partitions. If the topic has grown under the reader, first is its progress in partition 0.
func (f *follower) readPartitions(ctx context.Context, bare *client.Topic, all apierr.Partitioned, first *tail) error {
	warnOfKeyOrder(ctx, f.Connect, all.Topic, f.Warnf)
	conns := pool[*client.Client]{dial: f.Connect.DialWithCallTimeout}
	defer conns.close()
	return scan.FollowPartitions(ctx, all.Partitions, countProbe(bare), func(ctx context.Context, partition uint32) error {
		conn, err := conns.get(partition)
		if err != nil {
			return err
		}
		topic := conn.Topic(record.PartitionName(all.Topic, int(partition))).WithTimes()
		if partition == 0 && first != nil {
			return f.read(ctx, topic, &partition, first)
		}
		start := f.From
		if first != nil || partition >= all.Partitions {
			start = syntax.Start{} // all records of a new partition came after the reader's start
		}
		for {
			at, err := beginTail(ctx, topic, start)
			switch {
			case err == nil:
				return f.read(ctx, topic, &partition, at)
			case scan.IsMissingLetterRow(all.Topic, partition, err):
				start = syntax.Start{}
			case !mayPass(err):
				return err
			}
			if err := wait.Sleep(ctx, scan.GrowthInterval); err != nil {
				return err
			}
		}
	})
}

// mayPass reports whether a read has failed only because its server is busy or restarting.
func mayPass(err error) bool {
	switch apierr.ReasonOf(err) {
	case apierr.ReasonDraining, apierr.ReasonNotRead, apierr.ReasonBehind, apierr.ReasonOverloaded:
		return true
	}
	return apierr.Unreached(err) && !client.RefusedByTLS(err)
}
