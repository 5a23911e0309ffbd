package machine

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// producing is a machine with the topic "a", which has two partitions.
type producing struct{ *testMachine }

func newProducing(t *testing.T) producing {
	d := producing{newWithTopics(t, highLimits)}
	d.apply(entry.SetFormat(entry.FormatExtended, entry.Limits{Max: 9, PerMinute: 9, Cursors: 9}))
	d.create()
	return d
}

func (d producing) create() {
	require.Equal(d.t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "a", Config: record.TopicConfig{Partitions: 2}}))
}

// kafkaParts returns a group with a part for each record.
func kafkaParts(topic string, k record.KafkaBatch, count int) (parts []record.Part) {
	for i := range count {
		parts = append(parts, record.Part{Topic: topic, Count: 1, Records: []byte{0}, NamesPartition: true, Joined: i > 0})
	}
	parts[0].Kafka = &k
	return parts
}

// send appends two records, and checks that any other outcome leaves the table as it is.
func (d producing) send(k record.KafkaBatch) PartOutcome {
	before := d.kafkaProducers.Sum()
	o := d.apply(partsEntry(entry.Batch{}, kafkaParts("a", k, 2)...)).Outcomes[0].Parts
	if o[0].Verdict != Accepted {
		require.Equal(d.t, before, d.kafkaProducers.Sum())
	}
	if o[0].Verdict == Accepted || o[0].Verdict == Duplicate {
		require.Equal(d.t, o[0].Offset+1, o[1].Offset)
	}
	return o[0]
}

func (d producing) knows(k record.KafkaBatch) bool {
	k.HasPredecessor = true
	return d.send(k).Verdict == Duplicate
}

func (d producing) pass(ticks int, each time.Duration) {
	for range ticks {
		d.apply(entry.AdvanceTime(entry.Tick{Number: d.RequestIDs().Ticks + 1, Elapsed: each}))
	}
}

// KF3.
func TestAKafkaBatchIsAppendedOnceAndInSequence(t *testing.T) {
	type batch = record.KafkaBatch
	d := newProducing(t)
	for i, step := range []struct {
		batch batch
		want  PartOutcome
	}{
		{batch{Sequence: 1, HasPredecessor: true}, PartOutcome{Verdict: Gap}},
		{batch{Sequence: math.MaxInt32}, PartOutcome{Offset: 0}}, // an unknown producer starts anywhere
		{batch{Sequence: 3}, PartOutcome{Verdict: Gap, Want: 1}},
		{batch{Sequence: 1, HasPredecessor: true}, PartOutcome{Offset: 2}},
		{batch{Sequence: 3}, PartOutcome{Offset: 4}},
		{batch{Sequence: 5}, PartOutcome{Offset: 6}},
		{batch{Sequence: 7}, PartOutcome{Offset: 8}},
		{batch{Sequence: math.MaxInt32}, PartOutcome{Verdict: Duplicate, Offset: 0}},
		{batch{Sequence: 9}, PartOutcome{Offset: 10}},
		{batch{Sequence: math.MaxInt32}, PartOutcome{Verdict: Gap, Want: 11}}, // it has left the window
		{batch{Sequence: 11, Epoch: 1}, PartOutcome{Verdict: Gap}},
		{batch{Sequence: 9}, PartOutcome{Verdict: Duplicate, Offset: 10}},
		{batch{Epoch: 1}, PartOutcome{Offset: 12}},
		{batch{Sequence: 9, Epoch: 1}, PartOutcome{Verdict: Gap, Want: 2}},
		{batch{Sequence: 11}, PartOutcome{Verdict: Fenced, Want: 1}},
		{batch{Principal: 1}, PartOutcome{Offset: 14}},
		{batch{ProducerID: -1}, PartOutcome{Offset: 16}},
		{batch{ProducerID: -1}, PartOutcome{Offset: 18}},
	} {
		require.Equal(t, step.want, d.send(step.batch), "step %d", i)
		d.restart()
	}
	require.Equal(t, 2, d.KafkaProducers())
	require.Equal(t, Gap, d.write(0, kafkaParts("a", batch{Epoch: 1}, 3)...), "other records are no duplicate")
	require.Equal(t, Accepted, d.write(0, kafkaParts("a:1", batch{Epoch: 1}, 2)...))

	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "a"}))
	d.now += 2 * recreateDelay
	require.Equal(t, NotFound, d.send(batch{Epoch: 1}).Verdict)
	d.create()
	require.Equal(t, PartOutcome{}, d.send(batch{Epoch: 1}), "the new topic lacks the records")
}

// KF3: a proxy resends its batch after a failover.
func TestBothKindsOfDeduplicationCompose(t *testing.T) {
	d := newProducing(t)
	var parts []record.Part
	for _, sequence := range []int32{0, 0, 2, 9, 1} {
		parts = append(parts, kafkaParts("a", record.KafkaBatch{Sequence: sequence}, 1)...)
	}
	verdicts := func() (all []Verdict) {
		for _, o := range d.apply(partsEntry(entry.Batch{Producer: [16]byte{1}}, parts...)).Outcomes[0].Parts {
			all = append(all, o.Verdict)
		}
		return all
	}
	require.Equal(t, []Verdict{Accepted, Duplicate, Gap, Gap, Accepted}, verdicts())
	require.Equal(t, []Verdict{Repeated, Duplicate, RefusedBefore, Gap, Repeated}, verdicts())
	require.Equal(t, Accepted, d.write(0, parts[2]), "the client retries through another proxy")
	require.Equal(t, []Verdict{Repeated, Duplicate, Duplicate, Gap, Repeated}, verdicts())
	require.EqualValues(t, 3, d.Next)
}

func TestAKafkaProducerExpiresAfterADayWithoutUse(t *testing.T) {
	d := newProducing(t)
	idle, busy := record.KafkaBatch{ProducerID: 1}, record.KafkaBatch{ProducerID: 2}
	d.send(busy)
	d.send(idle)
	d.pass(1, 1000*time.Hour) // nearly all of that was before the batches
	d.pass(23, KafkaTick)
	d.apply(entry.AdvanceTime(entry.Tick{Number: 24, Elapsed: KafkaTick})) // a second leader has measured the same hour
	require.True(t, d.knows(idle))
	d.send(record.KafkaBatch{ProducerID: 2, Sequence: 2})
	d.restart()
	d.pass(1, KafkaTick)
	require.False(t, d.knows(idle))
	require.True(t, d.knows(busy))
	d.pass(24, KafkaTick)
	require.Zero(t, d.kafkaProducers.Sum(), "without producers, ticks leave no state")
}

func TestAFullTableEvictsFromThePrincipalWithMostProducers(t *testing.T) {
	d := newProducing(t)
	d.kafkaProducers.limit = 4
	modest := record.KafkaBatch{Principal: 9}
	d.send(modest)
	for id := range int64(10) {
		d.send(record.KafkaBatch{ProducerID: 9 - id})
	}
	require.True(t, d.knows(modest))
	for id := range int64(10) {
		require.Equal(t, id < 3, d.knows(record.KafkaBatch{ProducerID: id}), id)
	}
}

// I2: the indexes of a restored table evict and expire the same rows.
func TestKafkaProducersAreEqualAfterRestarts(t *testing.T) {
	steady, restarted := newProducing(t), newProducing(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		k := record.KafkaBatch{Principal: random.Uint64N(3), ProducerID: random.Int64N(5), Sequence: 2 * random.Int32N(3), Epoch: int16(random.IntN(2))}
		ticks := random.IntN(4)
		for _, d := range []producing{steady, restarted} {
			d.kafkaProducers.limit = 8
			d.send(k)
			d.pass(ticks, KafkaTick)
		}
		restarted.restart()
		require.Equal(t, steady.Fingerprint(), restarted.Fingerprint())
	}
}

func TestAKafkaBatchMustSuitTheModeAtItsCommit(t *testing.T) {
	const key, emptyKey, nullValue = "\x2a\x01k", "\xd8\x7f\x01", "\xe0\x7f\x01"
	for rec, want := range map[string][3]Verdict{ // by mode
		key:                                      {Accepted, Accepted, Accepted},
		emptyKey + nullValue:                     {Accepted, Accepted, Accepted},
		nullValue:                                {Accepted, Accepted, NullKey},
		key + nullValue:                          {Accepted, Accepted, KeysChanged},
		string(record.Tombstone([]byte("k"), 1)): {KeysChanged, KeysChanged, Accepted},
	} {
		d := newProducing(t)
		d.send(record.KafkaBatch{ProducerID: 9})
		for mode, verdict := range want {
			c := record.TopicConfig{Keys: record.KeyMode(mode)}
			require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Update, Name: "a", Config: c, Fields: record.SetsKeys}))
			parts := kafkaParts("a", record.KafkaBatch{ProducerID: int64(mode)}, 2)
			parts[0].Records = record.AppendToBatch(nil, []byte(key))
			parts[1].Records = record.AppendToBatch(nil, []byte(rec))
			rows := d.KafkaProducers()
			require.Equal(t, verdict, d.write(0, parts...), "%q in mode %v", rec, c.Keys)
			require.Equal(t, verdict == Accepted, d.KafkaProducers() > rows)
		}
		require.True(t, d.knows(record.KafkaBatch{ProducerID: 9}), "a repeated batch succeeds although it has no keys")
	}
}

func TestARedriveNeedsNoPartitionInItsName(t *testing.T) {
	d := newProducing(t)
	for _, tc := range []struct {
		cursor record.Consumer
		want   Verdict
	}{
		{record.Consumer{Topic: "a.dead", Name: record.RedriveCursor("q")}, Accepted},
		{record.Consumer{Topic: "b.dead", Name: record.RedriveCursor("q")}, Partitioned},
		{record.Consumer{Topic: "a.dead", Name: "c"}, Partitioned},
	} {
		require.Equal(t, Accepted, d.write(0, partFor(tc.cursor.Topic)))
		require.Equal(t, Accepted, d.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: tc.cursor}})).Change)
		p := partFor("a")
		p.Spread.IsDeclined = true
		p.Done = &record.Mark{Consumer: tc.cursor, Epoch: d.topics.consumers.Get(tc.cursor).Epoch, Offset: 1}
		require.Equal(t, tc.want, d.write(0, p), tc.cursor)
	}
}
