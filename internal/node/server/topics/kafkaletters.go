package topics

import (
	"context"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// Kafka's clients see orders:1.dead as partition 1 of orders.dead. That partition comes with the first queue of orders:1, so
// orders.dead has no count of its own, and has a gap if only orders:2 has a queue.

// partitionCount returns how many partitions Kafka's clients see of the topic whose partition 0 is t.
func (k *Kafka) partitionCount(t *catalog.Topic) uint32 {
	if strings.HasSuffix(t.Name, record.DeadSuffix) {
		return uint32(max(k.Catalog.Partitions(t.Name), 1))
	}
	return uint32(t.Config.PartitionCount())
}

// closeLetterGaps creates the missing partitions of a described topic of dead letters. Clients take each number below the count
// for a partition, and will read it and commit its offset. If this fails, they get an error for the missing ones, and ask again.
func (k *Kafka) closeLetterGaps(ctx context.Context, d *nodev1.KafkaTopicDescription) {
	if d.GetPartitions() <= 1 || !strings.HasSuffix(d.GetName(), record.DeadSuffix) {
		return
	}
	rows, err := k.Catalog.Rows(d.GetName())
	missing := int(d.GetPartitions()) - len(rows)
	if err != nil || missing <= 0 || rows[0].IsCopy() {
		return
	}
	if usage := k.Catalog.Usage(); usage.MaxTopics > 0 && usage.Topics+missing > usage.MaxTopics {
		return // otherwise each description would write an entry that is refused
	}
	if err := k.Changes.ChangeKafkaTopic(ctx, entry.TopicChange{Op: entry.Create, Name: d.GetName(), IsImplicit: true}); err != nil {
		k.Errors.Logger.Debug("could not create the missing partitions of a topic of dead letters", "topic", d.GetName(), "err", err)
	}
}
