package machine_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// newGrown has the topic k of newWithKeys, after a growth to three partitions. It returns lookups from between the
// switch of the format and the growth.
func newGrown(t *testing.T) (m *target, present, absent record.KeyLookup) {
	m, present, absent = newWithKeys(t)
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatExtended, entry.Limits{Max: 9}))
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.Format5, entry.Limits{Max: 9}))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{
		Op: entry.Update, Name: "k", Config: record.TopicConfig{Partitions: 3}, Fields: record.SetsPartitions,
	}))
	k, _ := m.Topic("k")
	present.NullsSince = k.Keys.Nulls.Since // the switch to format 5 has set it
	return m, present, absent
}

func writeTo(partition int, key byte, condition *record.KeyCondition) record.Part {
	p := keyWrite(key, condition)
	p.Topic = record.RowName("k", partition)
	p.NamesPartition = true
	return p
}

func TestAWholeConditionSeesEveryPartitionOfItsEntry(t *testing.T) {
	m, present, absent := newGrown(t)
	second, _ := m.Topic("k:2")
	inSecond := &machine.KeyHolder{ID: second.ID, Number: 2}
	expectAt := func(id uint64, found record.KeyLookup) *record.KeyCondition {
		return &record.KeyCondition{Expect: record.ExpectOffset, IsWhole: true, PartitionID: id, Found: found}
	}
	expectAbsent := &record.KeyCondition{Expect: record.ExpectAbsent, IsWhole: true, Found: absent}
	steps := []struct {
		record.Part
		want machine.PartOutcome
	}{
		{writeTo(1, 'a', expectAt(second.ID, present)), machine.PartOutcome{Verdict: machine.KeyConflict, Offset: 1, Holder: &machine.KeyHolder{ID: present.TopicID}}},
		{writeTo(2, 'a', expectAt(present.TopicID, present)), machine.PartOutcome{}},
		// The newest record still has offset 0, but in another partition.
		{writeTo(0, 'a', expectAt(present.TopicID, present)), machine.PartOutcome{Verdict: machine.KeyConflict, Offset: 1, Holder: inSecond}},
		{writeTo(2, 'c', nil), machine.PartOutcome{Offset: 1}},
		{writeTo(1, 'c', expectAbsent), machine.PartOutcome{Verdict: machine.KeyConflict, Offset: 2, Holder: inSecond}},
		{writeTo(1, 'd', expectAbsent), machine.PartOutcome{}},
		{writeTo(0, 'c', &record.KeyCondition{Expect: record.ExpectAbsent, Found: absent}), machine.PartOutcome{Offset: 2}},
	}
	data := entry.BeginData(nil, len(steps))
	for _, s := range steps {
		data = entry.AppendParts(data, &entry.Batch{Count: 1, Parts: []record.Part{s.Part}})
	}
	require.Equal(t, entry.Format5, neededFormat(t, data))
	var result machine.Result
	_, err := m.Apply(m.Applied+1, 1, false, data, &result)
	require.NoError(t, err)
	for i, s := range steps {
		require.Equal(t, s.want, result.Outcomes[i].Parts[0], "step %d", i)
	}
}

func TestAWholeLookupMustHaveSeenEveryPartition(t *testing.T) {
	m, _, absent := newGrown(t)
	m.requireVerdict(machine.Accepted, appendEntry(writeTo(2, 'c', nil)))
	m.requireVerdict(machine.LookupOutdated, appendEntry(writeTo(0, 'c', &record.KeyCondition{Expect: record.ExpectAbsent, IsWhole: true, Found: absent})))
}

func TestAWholeConditionAppliesTheFloorOfTheRecordsPartition(t *testing.T) {
	m, present, _ := newGrown(t)
	m.requireVerdict(machine.Accepted, appendEntry(writeTo(1, 'c', nil))) // its floor now lies after the record of a
	present.Next++
	write := appendEntry(writeTo(1, 'a', &record.KeyCondition{Expect: record.ExpectAbsent, IsWhole: true, Found: present}))
	m.requireVerdict(machine.KeyConflict, write)
	m.requireVerdict(machine.Accepted, trimFirstKey())
	m.requireVerdict(machine.Accepted, write)
}

// K1
func TestALookupIsOutdatedWhenNullValuesBecomeTombstones(t *testing.T) {
	for _, isWhole := range []bool{false, true} {
		m, present, _ := newGrown(t)
		setKeys := func(mode record.KeyMode) {
			change := entry.TopicChange{Op: entry.Update, Name: "k", Config: record.TopicConfig{Keys: mode}, Fields: record.SetsKeys}
			m.requireVerdict(machine.Accepted, entry.ChangeTopic(change))
		}
		nullsSince := func() uint64 {
			k, _ := m.Topic("k")
			return k.Keys.Nulls.Since
		}
		setKeys(record.KeysHistory)
		null := writeTo(0, 'a', nil)
		rec, err := proto.Marshal(&logv1.Record{Key: []byte{'a'}, NullValue: true})
		require.NoError(t, err)
		null.Records = record.AppendToBatch(nil, rec)
		m.requireVerdict(machine.Accepted, appendEntry(null))
		present.Next, present.Offset, present.Position = 3, 2, 2
		present.NullsSince = nullsSince()

		setKeys(record.KeysNewest)
		write := func(found record.KeyLookup) []byte {
			return appendEntry(writeTo(0, 'a', &record.KeyCondition{Expect: record.ExpectPresent, IsWhole: isWhole, Found: found}))
		}
		m.requireVerdict(machine.LookupOutdated, write(present))
		m.requireVerdict(machine.KeyConflict, write(record.KeyLookup{TopicID: present.TopicID, Next: present.Next}))

		present.NullsSince = nullsSince() // as if the record had a value
		require.Equal(t, entry.Format5, neededFormat(t, write(present)))
		m.requireVerdict(machine.Accepted, write(present))
	}
}

func neededFormat(t *testing.T, data []byte) (format int) {
	require.NoError(t, entry.Batches(data, func(b *entry.Batch) { format = max(format, b.NeededFormat()) }))
	return format
}
