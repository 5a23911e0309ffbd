package declared

import (
	"context"
	"fmt"
	"strings"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// grow gives an existing topic the partitions of its block.
func (p *Policy) grow(ctx context.Context, d config.Topic, agreed record.TopicConfig) error {
	if !p.lacksPartitions(d) {
		return nil
	}
	if agreed.PartitionCount() < d.Partitions {
		return fmt.Errorf("no majority of voters has %d partitions for this topic", d.Partitions)
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	wanted := record.TopicConfig{Partitions: uint32(d.Partitions)}
	if err := p.Replica.UpdateTopic(ctx, d.Name, wanted, record.SetsPartitions); err != nil {
		return err
	}
	p.logger.Info("a topic block was applied", wanted.LogPairs(record.SetsPartitions, "node", p.id, "topic", d.Name)...)
	return nil
}

func (p *Policy) lacksPartitions(d config.Topic) bool {
	t, err := p.Replica.Topics().Find(d.Name)
	return err == nil && t.Config.PartitionCount() < d.Partitions
}

// partitionsOf returns the topics that the block with that name configures.
func (p *Policy) partitionsOf(name string) (partitions []catalog.Topic) {
	topics := p.Replica.Topics()
	first, _ := topics.Find(name) // the loop skips a missing topic
	count := first.Config.PartitionCount()
	if strings.HasSuffix(name, record.DeadSuffix) {
		count = record.MaxPartitions // dead letters have no count, and only some partitions may have any
	}
	for i := range count {
		if t, err := topics.Find(record.RowName(name, i)); err == nil {
			partitions = append(partitions, t)
		}
	}
	return partitions
}

// sumLosses returns what a block deletes in all partitions of its topic.
func (p *Policy) sumLosses(d config.Topic, lossIn func(config.Topic, catalog.Topic) loss) (sum loss) {
	partitions := p.partitionsOf(d.Name)
	if len(partitions) == 1 {
		return lossIn(d, partitions[0])
	}
	affected := 0
	for _, t := range partitions {
		if l := lossIn(d, t); l.records > 0 {
			l.records += sum.records
			sum = l
			affected++
		}
	}
	sum.details = fmt.Sprintf(" of topic %q, in %d of its %d partitions", d.Name, affected, len(partitions))
	sum.fields = []any{"topic", d.Name, "records", sum.records, "partitions", affected}
	return sum
}
