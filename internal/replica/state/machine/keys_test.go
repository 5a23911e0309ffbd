package machine_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

func keyWrite(key byte, condition *record.KeyCondition) record.Part {
	return record.Part{Topic: "k", Count: 1, Records: []byte{3, 0x2a, 1, key}, If: condition}
}

// newWithKeys has the topic k with the keys a and b. It returns the lookups of a, and of an absent key.
func newWithKeys(t *testing.T) (m *target, present, absent record.KeyLookup) {
	m = newTarget(t)
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatTables, entry.Limits{Max: 9}))
	m.requireVerdict(machine.NoKeys, appendEntry(keyWrite('a', &record.KeyCondition{Expect: record.ExpectAbsent})))
	m.requireVerdict(machine.Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "k", Config: record.TopicConfig{Keys: record.KeysNewest}}))
	m.requireVerdict(machine.Accepted, appendEntry(keyWrite('a', nil)))
	m.requireVerdict(machine.Accepted, appendEntry(keyWrite('b', nil)))
	k, _ := m.Topic("k")
	return m, record.KeyLookup{TopicID: k.ID, Next: 2, Exists: true}, record.KeyLookup{TopicID: k.ID, Next: 2}
}

func trimFirstKey() []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: "k", Floor: 1, First: 1})
}

func TestKeyConditionsSeeTheLookupAndTheirOwnEntry(t *testing.T) {
	m, present, absent := newWithKeys(t)
	write := func(key byte, e record.Expectation, offset record.Offset, found record.KeyLookup) record.Part {
		return keyWrite(key, &record.KeyCondition{Expect: e, Offset: offset, Found: found})
	}
	const most = math.MaxUint64
	steps := []struct {
		record.Part
		verdict machine.Verdict
		offset  record.Offset
	}{
		{write('a', record.ExpectAbsent, 0, present), machine.KeyConflict, 1},
		{write('a', record.ExpectOffset, 0, present), machine.Accepted, 2},
		{write('a', record.ExpectOffset, 0, present), machine.KeyConflict, 3},
		{write('c', record.ExpectOffset, 0, absent), machine.KeyConflict, 0},
		{write('c', record.ExpectAbsent, 0, absent), machine.Accepted, 3},
		{record.Part{Topic: "k", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte("a"), 1))}, machine.Accepted, 4},
		{write('a', record.ExpectPresent, 0, present), machine.KeyConflict, 0},
		{write('b', record.ExpectAbsent, 0, record.KeyLookup{TopicID: absent.TopicID, Next: 1}), machine.LookupOutdated, 0},
		{write('b', record.ExpectAbsent, 0, record.KeyLookup{Next: 2}), machine.LookupOutdated, 0},
		{write('b', record.ExpectOffset, most, record.KeyLookup{TopicID: most, Next: most, Exists: true, Offset: most, Position: most}), machine.LookupOutdated, 0},
	}
	data := entry.BeginData(nil, len(steps))
	for _, s := range steps {
		data = entry.AppendParts(data, &entry.Batch{Count: 1, Parts: []record.Part{s.Part}})
	}
	var result machine.Result
	_, err := m.Apply(m.Applied+1, 1, false, data, &result)
	require.NoError(t, err)
	for i, s := range steps {
		require.Equal(t, machine.PartOutcome{Verdict: s.verdict, Offset: s.offset}, result.Outcomes[i].Parts[0], "step %d", i)
	}
	m.requireVerdict(machine.LookupOutdated, appendEntry(write('a', record.ExpectAbsent, 0, absent))) // it remembers no entry
}

func TestKeyConditionsSeeATrimAfterTheLookup(t *testing.T) {
	m, present, _ := newWithKeys(t)
	m.requireVerdict(machine.Accepted, trimFirstKey())
	m.requireVerdict(machine.KeyConflict, appendEntry(keyWrite('a', &record.KeyCondition{Expect: record.ExpectOffset, Found: present})))
	m.requireVerdict(machine.Accepted, appendEntry(keyWrite('a', &record.KeyCondition{Expect: record.ExpectAbsent, Found: present})))
}

func TestKeyConditionsMustBeWellFormed(t *testing.T) {
	keyless := record.Part{Topic: "k", Count: 1, Records: []byte{0}, If: &record.KeyCondition{Expect: record.ExpectAbsent}}
	for _, p := range []record.Part{keyless, keyWrite('a', new(record.KeyCondition)), keyWrite('a', &record.KeyCondition{Expect: 99})} {
		m, _, _ := newWithKeys(t)
		_, err := m.Apply(m.Applied+1, 1, false, appendEntry(p), new(machine.Result))
		require.Error(t, err)
	}
}

func TestCompactionOnlyAdvances(t *testing.T) {
	m, found, _ := newWithKeys(t)
	swap := func(mode record.KeyMode, c manifest.Compaction) []byte {
		return entry.Swap(&manifest.Swap{Last: manifest.Number{Term: 1, Counter: m.Applied}, Compacted: []manifest.Compacted{{Topic: found.TopicID, Mode: mode, Compaction: c}}})
	}
	m.requireVerdict(machine.Stale, swap(record.KeysHistory, manifest.Compaction{Clean: 2}))
	m.requireVerdict(machine.Stale, swap(record.KeysNewest, manifest.Compaction{Clean: 3}))
	m.requireVerdict(machine.Stale, swap(record.KeysNewest, manifest.Compaction{Clean: 2, Horizon: 1}))
	m.requireVerdict(machine.Accepted, trimFirstKey())
	m.requireVerdict(machine.Accepted, swap(record.KeysNewest, manifest.Compaction{Clean: 2}))
	m.requireVerdict(machine.Stale, swap(record.KeysNewest, manifest.Compaction{Clean: 1}))
	k, _ := m.Topic("k")
	require.Equal(t, manifest.Compaction{Clean: 2, Floor: 1, Lowest: 1}, k.Keys.Compaction)
}
