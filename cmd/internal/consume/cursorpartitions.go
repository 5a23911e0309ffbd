package consume

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// streamPartitions prints and commits the records of all partitions, with a stream for each.
func (p *cursorPrinter) streamPartitions(ctx context.Context, count uint32) error {
	p.isPartitioned = true
	if p.printed > 0 { // the topic has grown under the command, which takes over only once
		p.Ownership.TakeOver = false
	}
	if p.isFinished(ctx) {
		return nil
	}
	if isFinished, err := p.printInBatches(ctx); err != nil || isFinished {
		return err
	}
	if p.Follow || p.Ownership.Exclusive {
		p.warnOfKeyOrder(ctx)
	}
	if !p.Follow {
		return p.drainPartitions(ctx)
	}
	conns := pool{connect: p.connect}
	defer conns.close()
	return p.stream(ctx, func(ctx context.Context, read readFunc) error {
		return scan.FollowPartitions(ctx, count, countProbe(p.leader.Topic(p.Consumer.Topic)), func(ctx context.Context, partition uint32) error {
			conn, err := conns.get(partition)
			if err != nil {
				return err
			}
			owner := p.Ownership
			owner.TakeOver = owner.TakeOver && partition < count
			return read(ctx, conn.Topic(p.topicOf(partition)).WithTimes().Cursor(p.Consumer.Name), owner, &partition)
		})
	})
}

// drainPartitions prints one partition after the other.
func (p *cursorPrinter) drainPartitions(ctx context.Context) error {
	lagging, err := p.laggingCursors(ctx)
	if err != nil {
		return err
	}
	for _, c := range lagging {
		topic := p.leader.Topic(c.GetTopic())
		var described *logv1.Topic
		err := p.leader.Do(ctx, func(ctx context.Context) (err error) {
			described, err = topic.Describe(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if hasKeys(described) { // the topic may have got keys since the run began
			if isFinished, err := p.printInBatches(ctx); err != nil || isFinished {
				return err
			}
		}
		p.stopOffset = described.GetNext() - described.GetUndecided()
		p.cursor = topic.WithTimes().Cursor(c.GetName())
		_, partition, _ := record.SplitPartition(c.GetTopic())
		if err := p.streamOne(ctx, new(uint32(partition))); err != nil || p.isFinished(ctx) {
			return err
		}
	}
	return nil
}

// laggingCursors returns the cursors of the partitions with unread records. The oldest record comes first, so that runs with a
// limit starve no partition.
func (p *cursorPrinter) laggingCursors(ctx context.Context) (all []*logv1.Cursor, _ error) {
	err := p.leader.Do(ctx, func(ctx context.Context) error {
		_, err := p.cursor.Next(ctx, "", 0) // creates the missing ones
		if err == nil {
			all, err = p.leader.Cursors(ctx, p.Consumer.Topic)
		}
		return err
	})
	all = slices.DeleteFunc(all, func(c *logv1.Cursor) bool { return c.GetName() != p.Consumer.Name || c.GetLag() == 0 })
	slices.SortStableFunc(all, func(a, b *logv1.Cursor) int { return cmp.Compare(b.GetLagMs(), a.GetLagMs()) })
	return all, err
}

// isFinished reports, between two calls of stream, whether nothing more is to be printed.
func (p *cursorPrinter) isFinished(ctx context.Context) bool {
	return ctx.Err() != nil || p.isAtLimit()
}

// topicOf returns the name to which a partition's offsets belong.
func (p *cursorPrinter) topicOf(partition uint32) string {
	if !p.isPartitioned {
		return p.Consumer.Topic
	}
	return record.PartitionName(p.Consumer.Topic, int(partition))
}

// ofPartition returns the words that follow an offset in a warning.
func (p *cursorPrinter) ofPartition(partition uint32) string {
	if !p.isPartitioned {
		return ""
	}
	return " of " + p.topicOf(partition)
}

// describeTimeout bounds what a description adds to a read, which works without a leader.
const describeTimeout = 2 * time.Second

// warnOfKeyOrder warns if a topic, whose partitions are read side by side, has keys. It leaves all errors to the read.
func (p *cursorPrinter) warnOfKeyOrder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	_ = p.leader.Do(ctx, func(ctx context.Context) error {
		described, err := p.leader.Topic(p.Consumer.Topic).Describe(ctx)
		if hasKeys(described) {
			p.Warnf("-follow and -exclusive keep no order between partitions. If a key is in several, an old value may be printed after " +
				"a newer one or a tombstone; to copy the topic's keys, leave out these flags")
		}
		return err
	})
}

func hasKeys(t *logv1.Topic) bool { return t.GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED }
