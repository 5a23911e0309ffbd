package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// openTransaction is the first transaction of an id. It writes to one partition.
type openTransaction struct {
	sizedCluster
	id, partition string
	producer      entry.Producer
	ticket        uint64
	sequence      int32
}

func (c sizedCluster) beginTransaction(id, partition string) *openTransaction {
	x := &openTransaction{sizedCluster: c, id: id, partition: partition}
	x.transact(entry.TransactionCall{Op: entry.InitProducer, Timeout: time.Hour})
	x.transact(entry.TransactionCall{Op: entry.AddPartitions, Partitions: []string{partition}})
	return x
}

func (x *openTransaction) transact(call entry.TransactionCall) {
	call.ID = x.id
	call.Producer = x.producer
	call.Ticket = x.ticket
	res, err := x.leader().r.Transact(x.t.Context(), call)
	require.NoError(x.t, err)
	require.Equal(x.t, machine.Accepted, res.Call.Verdict)
	x.producer = res.Call.Producer
	x.ticket = res.Call.Tickets.Calls
}

// add writes records of a size that do not compress.
func (x *openTransaction) add(count, size int) *openTransaction {
	for range count {
		value := make([]byte, size)
		_, _ = x.noise.Read(value)
		part := writeIn(x.partition, "k", string(value))
		part.Kafka = &record.KafkaBatch{TransactionalID: x.id, ProducerID: x.producer.ID, Epoch: int16(x.producer.Epoch), Sequence: x.sequence}
		_, err := x.appendGroup(part)
		require.NoError(x.t, err)
		x.sequence++
	}
	return x
}

func (x *openTransaction) commit() { x.transact(entry.TransactionCall{Op: entry.CommitTransaction}) }

func (x *openTransaction) abort() { x.transact(entry.TransactionCall{Op: entry.AbortTransaction}) }

// T8: the reader of a whole topic waits in all its partitions.
func TestRetentionWaitsAsLongAgainAsATransactionWasOpen(t *testing.T) {
	for name, limit := range eachLimit {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSizes(t, 1, func(c *replica.Config) { c.Retain, c.FirstFormat = limit.cluster, replica.Format }, func(t *testing.T, c sizedCluster) {
				partitioned := limit.topic
				partitioned.Partitions = 2
				c.create("read", partitioned)
				c.create("other", limit.topic)
				c.trickle(time.Minute, func() {})
				waitsAt := int(c.topic("read").Next)
				requireHeld := func() {
					require.LessOrEqual(t, c.lowestOffset("read"), waitsAt, "retention has overtaken a held reader")
				}

				x := c.beginTransaction("shop", "read:1").add(1, 10)
				c.trickle(6*time.Minute, requireHeld)
				x.commit()
				c.trickle(6*time.Minute-10*time.Second, requireHeld)
				require.InDelta(t, 100, c.kept("other"), chunkRecords, "no other topic waits or pays")
				c.trickle(time.Minute, func() {})
				require.InDelta(t, 100, c.kept("read"), chunkRecords)
			})
		})
	}
}

func withSizedTopic(t *testing.T, config record.TopicConfig, test func(*testing.T, sizedCluster)) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.FirstFormat = replica.Format }, func(t *testing.T, c sizedCluster) {
		config.RetainSize = 100 << 10
		c.create("read", config)
		test(t, c)
	})
}

func TestRetentionNoticesATransactionBetweenTwoRounds(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{}, func(t *testing.T, c sizedCluster) {
		time.Sleep(2500 * time.Millisecond)
		x := c.beginTransaction("shop", "read").add(1, 10)
		c.fill("read", 200)
		x.abort()
		time.Sleep(startLifetime - 10*time.Second)
		require.Zero(t, c.lowestOffset("read"), "retention has overtaken a held reader")
		time.Sleep(startEnded - startLifetime + 10*time.Second)
		require.Equal(t, 100, c.kept("read"))
	})
}

func TestANewTopicDoesNotInheritAHold(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{}, func(t *testing.T, c sizedCluster) {
		c.beginTransaction("shop", "read").add(1, 10)
		time.Sleep(2 * time.Second)
		old := c.topic("read")
		require.NoError(t, c.leader().r.DeleteTopic(t.Context(), "read", old.ID))
		c.create("read", old.Config)
		c.fill("read", 200)
		require.Equal(t, 100, c.kept("read"))
	})
}

func TestRetentionGoesOnWhileSomeTransactionIsAlwaysOpen(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{}, func(t *testing.T, c sizedCluster) {
		var firsts []int // of the transactions, one in each minute
		var previous *openTransaction
		for _, id := range "abcdefghij" {
			firsts = append(firsts, int(c.topic("read").Next))
			x := c.beginTransaction(string(id), "read").add(1, 10)
			if previous != nil {
				previous.commit()
			}
			previous = x
			c.fill("read", 50)
			time.Sleep(time.Minute)
		}
		// The fourth transaction has ended six minutes ago, and the sixth four minutes ago.
		require.GreaterOrEqual(t, c.lowestOffset("read"), firsts[4])
		require.LessOrEqual(t, c.lowestOffset("read"), firsts[5])
	})
}

func TestARestartedLeaderWaitsForHeldReaders(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{}, func(t *testing.T, c sizedCluster) {
		x := c.beginTransaction("shop", "read").add(1, 10)
		c.fill("read", 200)
		time.Sleep(7 * time.Minute)
		x.commit()
		for range 5 { // so that the restart replays nothing of the transaction
			c.fill("other", 100)
			c.pack()
		}
		time.Sleep(30 * time.Second)
		old := c.leader()
		require.NoError(t, old.stop())
		old.start()
		c.awaitEqual()
		time.Sleep(startEnded)
		require.Zero(t, c.lowestOffset("read"), "retention has overtaken a held reader")
		time.Sleep(2 * time.Minute)
		require.Equal(t, 100, c.kept("read"))
	})
}

func TestFinishedJobsWaitForHeldReaders(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{KeepUnfinished: true}, func(t *testing.T, c sizedCluster) {
		c.ensureQueue("read", "q", time.Hour)
		purge := func(want uint64) {
			count, err := c.leader().r.Consumers().Purge(t.Context(), record.Consumer{Topic: "read", Name: "q", Queue: true}, nil)
			require.NoError(t, err)
			require.Equal(t, want, count)
		}
		x := c.beginTransaction("shop", "read").add(1, 10)
		c.fill("read", 80)
		purge(80)
		x.commit()
		purge(1)
		c.fill("read", 80)
		purge(80)
		time.Sleep(startLifetime - 10*time.Second)
		require.Zero(t, c.lowestOffset("read"), "retention has overtaken a held reader")
		time.Sleep(startEnded - startLifetime + 10*time.Second)
		require.Equal(t, 100, c.kept("read"))
	})
}

// T9.
func TestSizesCountOnlyCommittedRecords(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]retentionLimit{
		"the topic's size":   {topic: record.TopicConfig{RetainSize: 100 << 10}},
		"the cluster's size": {cluster: replica.Retain{Bytes: 120 << 10}},
	} {
		t.Run(name, func(t *testing.T) {
			inLogAndPacks(t, func(t *testing.T, c sizedCluster, store func()) {
				r := c.leader().r
				r.Retain(limit.cluster)
				c.create("read", limit.topic)
				requireAllAfter := func(pause time.Duration, when string) {
					time.Sleep(pause)
					require.Zero(t, c.lowestOffset("read"), "committed records were pushed out %s", when)
				}
				c.fill("read", 50)
				x := c.beginTransaction("shop", "read").add(15, 10<<10)
				c.fill("read", 50)
				x.add(15, 10<<10)
				store()
				x.add(15, 10<<10)
				requireAllAfter(5*time.Second, "by open ones")
				x.abort()
				requireAllAfter(5*time.Second, "by aborted ones")
				store()
				requireAllAfter(startEnded, "by holes")
				_, err := r.Transact(t.Context(), entry.TransactionCall{Op: entry.PurgeAborted})
				require.NoError(t, err)
				c.eventually(func() bool { return r.Topics().View().Aborted.Len() == 0 }, "purged")
				requireAllAfter(5*time.Second, "after the purge")

				end := int(c.topic("read").Next)
				c.fill("read", 100)
				time.Sleep(5 * time.Second)
				require.GreaterOrEqual(t, c.lowestOffset("read"), 50, "the size still holds")
				require.LessOrEqual(t, c.lowestOffset("read"), end)
			})
		})
	}
}

func TestTheNewestCommittedBatchOutlastsAnAbort(t *testing.T) {
	withSizedTopic(t, record.TopicConfig{}, func(t *testing.T, c sizedCluster) {
		c.putLarge("read", "k", 1, 512<<10)
		c.beginTransaction("shop", "read").add(1, 10).abort()
		time.Sleep(startEnded)
		require.Zero(t, c.lowestOffset("read"))
	})
}

// The limit is 17 MiB. The committed records exceed it only before compression.
func TestRetentionBytesCountsNoAbortedRecords(t *testing.T) {
	t.Parallel()
	conf := func(c *replica.Config) { c.SegmentBytes, c.FlushAge, c.FirstFormat = 64<<20, time.Hour, replica.Format }
	withSizes(t, 1, conf, func(t *testing.T, c sizedCluster) {
		c.createWithPairs("logs", 1, "retention.bytes=1048576")
		c.putLarge("logs", "k", 40, 1<<10)
		x := c.beginTransaction("shop", "logs").add(40, 512<<10)
		c.pack()
		x.abort()
		time.Sleep(5 * time.Second)
		require.Zero(t, c.lowestOffset("logs"), "committed records were pushed out")
	})
}
