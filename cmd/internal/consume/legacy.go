package consume

import (
	"context"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// readPartitions follows each partition with its own stream, since nodes cannot stream a whole topic before format 5.
// If the topic has grown under the reader, first is its progress in partition 0.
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
