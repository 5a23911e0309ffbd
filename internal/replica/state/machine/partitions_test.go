package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func newForPartitions(t *testing.T) *testMachine {
	limits := entry.Limits{Max: 1500, PerMinute: 2, Cursors: 9, Queues: 9, Share: entry.Counts{Topics: 1100, Cursors: 9, Queues: 9}}
	d := newWithTopics(t, highLimits)
	d.apply(entry.SetFormat(entry.FormatExtended, limits))
	return d
}

func partitionedCreation(name string, count uint32, creator uint64) entry.TopicChange {
	return entry.TopicChange{Op: entry.Create, Name: name, Config: record.TopicConfig{Partitions: count}, Creator: creator}
}

func (d *testMachine) setAllRows(name string, c record.TopicConfig) Verdict {
	return d.applyChange(entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: c.NonZero()})
}

func (d *testMachine) queueOnRow(op entry.ConsumerOp, row string, c record.QueueConfig) Verdict {
	const fields = record.SetsByKey | record.SetsRateLimit | record.SetsCron
	change := entry.ConsumerChange{Op: op, Fields: fields, Creator: 1, Time: int64(d.now)}
	change.Consumer = record.Consumer{Topic: row, Name: "mail", Queue: true}
	change.QueueConfig = record.DefaultQueueConfig().With(c, fields)
	return d.apply(entry.ChangeConsumer(change)).Change
}

// requireRows checks the rows of a topic, also in a checkpoint.
func (d *testMachine) requireRows(want record.TopicConfig, names ...string) {
	d.t.Helper()
	d.restart()
	require.Equal(d.t, names, d.RowNames(names[0]))
	for _, name := range names {
		row, _ := d.Topic(name)
		require.Equal(d.t, want, row.Config, name)
	}
}

func partForRow(row string) record.Part {
	p := partFor(row)
	p.NamesPartition = true
	return p
}

func TestOneEntryChangesAllPartitions(t *testing.T) {
	d := newForPartitions(t)
	require.Equal(t, Accepted, d.write(0, partFor("orders")))
	config := record.TopicConfig{Partitions: 2, Keys: record.KeysNewest}
	require.Equal(t, Accepted, d.setAllRows("orders", config))
	d.requireRows(config, "orders", "orders:1")
	config.Partitions = 3
	config.RetainAge = time.Hour
	require.Equal(t, Accepted, d.setAllRows("orders", record.TopicConfig{Partitions: 3, RetainAge: time.Hour}))
	d.requireRows(config, "orders", "orders:1", "orders:2")
	require.NotZero(t, d.topics.byName("orders:2").Keys.Since)

	require.Equal(t, NotFound, d.applyChange(entry.TopicChange{Op: entry.Start, Name: "orders:3", First: 7}))
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Start, Name: "orders:2", First: 7}))
	require.Equal(t, Accepted, d.write(0, partForRow("orders:2")))
	require.EqualValues(t, 8, d.topics.byName("orders:2").Next)
	require.EqualValues(t, 1, d.topics.byName("orders").Next)

	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders"}))
	require.Zero(t, d.Summary().Counts)
	require.Equal(t, d.Next, d.Lowest)
	require.Equal(t, Deleted, d.write(0, partFor("orders")))
}

func TestEachPartitionCountsAgainstTheQuotasButNotTheRate(t *testing.T) {
	d := newForPartitions(t)
	require.Equal(t, Accepted, d.applyChange(partitionedCreation("a", 1000, 1)))
	require.Equal(t, TopicShareFull, d.applyChange(partitionedCreation("b", 101, 1)))
	require.Equal(t, TooMany, d.applyChange(partitionedCreation("b", 501, 2)))
	require.Equal(t, Accepted, d.applyChange(partitionedCreation("b", 2, 1)))
	require.Equal(t, TooFast, d.applyChange(partitionedCreation("c", 2, 1)))
	require.Equal(t, TopicShareFull, d.setAllRows("b", record.TopicConfig{Partitions: 101, RetainAge: time.Hour}))
	d.requireRows(record.TopicConfig{Partitions: 2}, "b", "b:1")
	require.Equal(t, Accepted, d.setAllRows("b", record.TopicConfig{Partitions: 100}))
	require.EqualValues(t, 1100, d.Summary().Counts.Topics)
}

func TestARefusedGrowthChangesNothing(t *testing.T) {
	type config = record.TopicConfig
	for name, tc := range map[string]struct {
		from  config
		queue record.QueueConfig
		want  Verdict
	}{
		"fewer":       {from: config{Partitions: 4}, want: CannotGrow},
		"history":     {from: config{Partitions: 2, Keys: record.KeysHistory}, want: CannotGrow},
		"append_only": {from: config{AppendOnly: true}, want: Stale},
		"by_key":      {config{Partitions: 2}, record.QueueConfig{ByKey: true}, CannotGrow},
		"rate_limit":  {config{}, record.QueueConfig{RateLimit: 1}, CannotGrow},
		"cron":        {config{}, record.QueueConfig{Cron: "* * * * *"}, CannotGrow},
	} {
		d := newForPartitions(t)
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "orders", Config: tc.from}), name)
		rows := d.RowNames("orders")
		require.Equal(t, Accepted, d.queueOnRow(entry.Ensure, rows[len(rows)-1], tc.queue), name)
		require.Equal(t, tc.want, d.setAllRows("orders", config{Partitions: 3, TombstoneAge: time.Hour}), name)
		d.requireRows(tc.from, rows...)
	}
}

func TestTheQueuesAndLettersOfPartitions(t *testing.T) {
	d := newForPartitions(t)
	d.applyChange(partitionedCreation("orders", 12, 1))
	require.Equal(t, OnePartitionOnly, d.queueOnRow(entry.Ensure, "orders:2", record.QueueConfig{RateLimit: 1}))
	require.Empty(t, d.RowNames("orders.dead"))
	require.Equal(t, Accepted, d.queueOnRow(entry.Ensure, "orders:2", record.QueueConfig{}))
	require.Equal(t, OnePartitionOnly, d.queueOnRow(entry.Configure, "orders:2", record.QueueConfig{Cron: "* * * * *"}))
	aged := record.TopicConfig{RetainAge: time.Hour}
	require.Equal(t, Accepted, d.setAllRows("orders.dead", aged))
	require.Equal(t, Accepted, d.queueOnRow(entry.Ensure, "orders:11", record.QueueConfig{}))
	for _, name := range []string{"orders", "orders.dead"} {
		require.Equal(t, CompactsJobs, d.setAllRows(name, record.TopicConfig{Keys: record.KeysNewest}))
	}
	require.Equal(t, InUse, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders.dead"}))
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders"}))
	d.requireRows(aged, "orders.dead", "orders:2.dead", "orders:11.dead")
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders.dead"}))
	require.Zero(t, d.Summary().Counts)
}

func TestKafkasChangesOfATopic(t *testing.T) {
	d := newForPartitions(t)
	implicit := entry.TopicChange{Op: entry.Create, Name: "orders", IsKafka: true, IsImplicit: true}
	derived := entry.TopicChange{Op: entry.Update, Name: "orders", IsKafka: true, IsDerived: true, KafkaSettings: "segment.ms=1\n"}
	require.Equal(t, Accepted, d.applyChange(implicit))
	require.Equal(t, Accepted, d.applyChange(derived))
	require.Equal(t, derived.KafkaSettings, d.topics.byName("orders").KafkaSettings)
	require.Equal(t, Stale, d.applyChange(derived))
	d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders", IsKafka: true})
	require.Equal(t, Accepted, d.applyChange(implicit))
	d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "orders"})
	require.Equal(t, Deleted, d.applyChange(implicit))
}
