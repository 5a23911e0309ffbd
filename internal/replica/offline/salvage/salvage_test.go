package salvage_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/offline/salvage"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// The tests of package offline salvage whole logs.

var limits = entry.Limits{Max: 2000, PerMinute: 2000, Cursors: 2000}

// pair is a machine that has every entry, and the salvage of a copy of it.
type pair struct {
	*salvage.State
	t                  *testing.T
	original, salvaged *machine.Machine
}

// newPair begins the salvage after the given entries.
func newPair(t *testing.T, format int, entries ...[]byte) *pair {
	p := &pair{t: t, original: machine.New()}
	apply(t, p.original, entry.SetFormat(format, limits))
	for _, data := range entries {
		require.Equal(t, machine.Accepted, apply(t, p.original, data).Change)
	}
	p.salvaged = restart(t, p.original)
	p.State = salvage.New(p.salvaged, limits, map[uint64]string{})
	return p
}

func apply(t *testing.T, m *machine.Machine, data []byte) (result machine.Result) {
	_, err := m.Apply(m.Applied+1, 1, false, data, &result)
	require.NoError(t, err)
	return result
}

func restart(t *testing.T, m *machine.Machine) *machine.Machine {
	restored, err := machine.Decode(m.Encode())
	require.NoError(t, err)
	require.Equal(t, m.Summary(), restored.Summary())
	return restored
}

func (p *pair) lose(data []byte) {
	require.Equal(p.t, machine.Accepted, apply(p.t, p.original, data).Change)
	require.NoError(p.t, p.Lost(p.original.Applied, 1, nil, nil))
}

func (p *pair) keep(data []byte) {
	accepted := apply(p.t, p.original, data).Accepted
	require.NoError(p.t, p.Apply(p.original.Applied, 1, data, accepted))
}

func (p *pair) finish() {
	p.Finish(p.original.Applied, 1)
	p.salvaged = restart(p.t, p.salvaged)
}

func (p *pair) requirePartitions(want record.TopicConfig, names ...string) {
	require.Equal(p.t, names, p.salvaged.RowNames(names[0]))
	for _, name := range names {
		require.Equal(p.t, want, topic(p.salvaged, name).Config, name)
	}
}

func topic(m *machine.Machine, name string) *machine.Topic {
	t, _ := m.Topic(name)
	return &t
}

func creation(name string, c record.TopicConfig) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name, Config: c})
}

func update(name string, c record.TopicConfig, zeroed record.TopicFields) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: c.NonZero() | zeroed})
}

func batch(b entry.Batch, parts ...record.Part) []byte {
	b.Parts = parts
	for _, p := range parts {
		b.Count += p.Count
	}
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

// write returns an entry with a record for each partition.
func write(partitions ...string) []byte {
	var parts []record.Part
	for _, name := range partitions {
		parts = append(parts, record.Part{Topic: name, Count: 1, Records: []byte{1, 'x'}, NamesPartition: true})
	}
	return batch(entry.Batch{}, parts...)
}

var ordersDeletion = entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: "orders"})

func TestItInfersAppendOnlyFromLaterRecords(t *testing.T) {
	plain := record.Part{Topic: "audit", Count: 1, Records: []byte{0}}
	withWriter := plain
	withWriter.AddWriter("ann")
	p := newPair(t, entry.FormatTables, creation("audit", record.TopicConfig{RetainSize: 1 << 20}), batch(entry.Batch{}, plain))
	p.lose(entry.SetFormat(entry.FormatExtended, limits))
	p.lose(update("audit", record.TopicConfig{AppendOnly: true}, record.SetsRetainSize))
	p.keep(batch(entry.Batch{}, withWriter))
	require.Equal(t, topic(p.original, "audit"), topic(p.salvaged, "audit"))
	require.Equal(t, entry.FormatExtended, p.salvaged.Format())

	p.lose(update("audit", record.TopicConfig{}, record.SetsAppendOnly))
	p.keep(batch(entry.Batch{}, plain))
	require.Equal(t, topic(p.original, "audit"), topic(p.salvaged, "audit"))
	p.finish()
}

func TestItInfersPartitionsFromLaterRecords(t *testing.T) {
	p := newPair(t, entry.NewestFormat)
	p.keep(creation("orders", record.TopicConfig{}))
	for range 2 {
		p.keep(write("orders"))
		p.lose(ordersDeletion)
		p.lose(creation("orders", record.TopicConfig{Partitions: 50}))
		p.keep(write("orders:2", "orders"))
	}
	p.keep(update("orders", record.TopicConfig{RetainAge: time.Hour}, 0))
	p.finish()
	p.requirePartitions(record.TopicConfig{Partitions: 3, RetainAge: time.Hour}, "orders", "orders:1", "orders:2")
	for _, name := range []string{"orders", "orders:2"} {
		require.Equal(t, topic(p.original, name).ID, topic(p.salvaged, name).ID)
		require.EqualValues(t, 1, topic(p.salvaged, name).Next)
	}
	require.GreaterOrEqual(t, topic(p.salvaged, "orders:1").ID, p.original.Summary().NextID)
}

func TestItKeepsThePartitionsThatNoLaterWriteReplaces(t *testing.T) {
	config := record.TopicConfig{Partitions: 2}
	p := newPair(t, entry.NewestFormat, creation("orders", config), write("orders", "orders:1"))
	p.lose(ordersDeletion)
	p.lose(creation("orders", config))
	p.keep(write("orders"))
	p.finish()
	p.requirePartitions(config, "orders", "orders:1")
	require.Equal(t, topic(p.original, "orders").ID, topic(p.salvaged, "orders").ID)
	require.True(t, topic(p.salvaged, "orders:1").HasRecords())
}

func TestItKeepsThePiecesOfAPartAndItsRequestID(t *testing.T) {
	spread := func(id byte) []byte {
		part := record.Part{Topic: "a", Key: record.Key{id}, Count: 26, Spread: record.Spread{Partitions: 2}}
		for i := range byte(26) {
			part.Records = record.AppendToBatch(part.Records, []byte{0x2a, 1, 'a' + i})
		}
		part.Records = part.Spread.Sort(part.Records)
		return batch(entry.Batch{}, part)
	}
	p := newPair(t, entry.NewestFormat, creation("a", record.TopicConfig{Partitions: 2}))
	p.keep(spread(0))
	p.keep(spread(1))
	for _, name := range []string{"a", "a:1"} {
		require.True(t, topic(p.salvaged, name).HasRecords())
		require.Equal(t, topic(p.original, name), topic(p.salvaged, name))
	}
	require.Equal(t, apply(t, p.original, spread(1)).Outcomes, apply(t, p.salvaged, spread(1)).Outcomes)
}

func TestItKeepsACopiedTombstone(t *testing.T) {
	key := []byte("ann")
	part := record.Part{Topic: "k", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone(key, 1)), Spread: record.Spread{Partitions: 2}}
	echo := entry.Echo{Partition: uint32(1 - record.PartitionOfKey(key, 2)), Records: part.Records}
	p := newPair(t, entry.NewestFormat, creation("k", record.TopicConfig{Partitions: 2, Keys: record.KeysNewest}))
	p.keep(batch(entry.Batch{Producer: [16]byte{1}, Echoes: []entry.Echo{echo}}, part))
	require.EqualValues(t, 2, p.salvaged.Next)
}

func TestItForgetsKafkaProducers(t *testing.T) {
	part := record.Part{Topic: "a", Count: 1, Records: []byte{0}, NamesPartition: true, Kafka: &record.KafkaBatch{ProducerID: 7}}
	p := newPair(t, entry.NewestFormat, creation("a", record.TopicConfig{}), batch(entry.Batch{}, part))
	require.Equal(t, 1, p.salvaged.KafkaProducers())
	p.finish()
	require.Zero(t, p.salvaged.KafkaProducers())
}

func TestItFollowsCommitsPastALostRebalance(t *testing.T) {
	cursor := record.Consumer{Topic: "a", Name: "g"}
	const now = int64(time.Hour)
	rebalance := func(version uint64, state entry.GroupState, generation uint32, c entry.GroupChange) []byte {
		c.Name, c.Version, c.Time = "g", version, now
		c.GroupHead = entry.GroupHead{State: state, Generation: generation, ProtocolType: "consumer"}
		return entry.ChangeGroup(c)
	}
	commit := func(member string, generation, offset int64) []byte {
		c := entry.GroupCommit{Group: "g", Member: member, Generation: generation, Time: now, Offsets: []entry.GroupOffset{{Topic: "a", Offset: offset}}}
		return entry.AppendGroupCommit(entry.BeginData(nil, 1), &c)
	}
	p := newPair(t, entry.NewestFormat, creation("a", record.TopicConfig{}), write("a", "a", "a", "a", "a"),
		rebalance(0, entry.GroupStable, 2, entry.GroupChange{Put: []entry.Member{{ID: "x"}}}))
	version := func() uint64 {
		g, _ := p.salvaged.Group("g")
		return g.Version
	}
	after := func(data []byte, want int64) {
		t.Helper()
		require.NoError(t, p.Apply(p.salvaged.Applied+1, 1, data, nil))
		require.Equal(t, want, p.salvaged.Consumer(cursor).GroupOffset())
	}
	after(commit("x", 2, 1), 1)
	after(commit("y", 3, 2), 1)
	require.NoError(t, p.Lost(p.salvaged.Applied+1, 1, nil, nil))
	after(commit("y", 3, 9), 5)
	after(commit("", -1, 3), 3)
	after(commit("z", 1, 4), 3)
	after(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Rewind, Progress: entry.Progress{Consumer: cursor, Next: 2}}), 2)
	after(commit("y", 3, 3), 3)
	after(rebalance(version(), entry.GroupEmpty, 4, entry.GroupChange{Remove: []string{"x"}}), 3)
	expiry := entry.GroupDeletion{Name: "g", Version: version(), Topics: []string{"a"}, WithGroup: true, IdleBefore: now + 1}
	after(slices.Collect(expiry.Entries)[0], 3)
}
