package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// spreadEntry has a part with 26 keys for the topic "a", as a leader prepares it that sees count partitions.
func spreadEntry(b entry.Batch, id byte, count uint16) []byte {
	p := record.Part{Topic: "a", Key: record.Key{id}, Count: 26}
	for i := range byte(26) {
		p.Records = record.AppendToBatch(p.Records, []byte{0x2a, 1, 'a' + i})
	}
	if count > 1 {
		p.Spread.Partitions = count
		p.Records = p.Spread.Sort(p.Records)
	}
	b.Parts = []record.Part{p}
	b.Count = p.Count
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

func (d producing) spread(b entry.Batch, id byte, count uint16) PartOutcome {
	return d.apply(spreadEntry(b, id, count)).Outcomes[0].Parts[0]
}

func TestACheckpointKeepsHowAPartWasSpread(t *testing.T) {
	d := newProducing(t)
	d.spread(entry.Batch{}, 0, 2)
	proxy := entry.Batch{Producer: [16]byte{1}}
	first := d.spread(proxy, 1, 2)
	require.Len(t, first.Spread.Offsets, 2)
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Update, Name: "a", Config: record.TopicConfig{Partitions: 3}, Fields: record.SetsPartitions}))
	restored, err := Decode(d.Encode())
	require.NoError(t, err)
	d.Machine = restored

	require.Equal(t, PartOutcome{Verdict: Repeated, Position: 26, Spread: &SpreadOutcome{Partitions: 2}}, d.spread(proxy, 1, 3))
	require.Equal(t, PartOutcome{Verdict: Duplicate, Position: 26, Spread: &SpreadOutcome{Partitions: 2}}, d.spread(entry.Batch{}, 1, 3))
	require.Len(t, d.recent.ring, 1, "a request id takes one row")
	require.LessOrEqual(t, record.MaxPartitions, spreadCountMask)
	require.EqualValues(t, 52, d.Next)

	row := d.producers.spreadRows()[0]
	for n := range row {
		require.Error(t, d.producers.restoreSpreads(row[:n]))
	}
}

func TestAPartForAnotherCountOfPartitions(t *testing.T) {
	for keys, want := range map[record.KeyMode][]Verdict{ // by the leader's count, from 1
		record.KeysNewest:  {Accepted, Accepted, Accepted, OtherPartitions},
		record.KeysHistory: {OtherPartitions, OtherPartitions, Accepted, OtherPartitions},
	} {
		d := newProducing(t)
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Delete, Name: "a"}))
		require.Equal(t, OtherPartitions, d.spread(entry.Batch{}, 0, 2).Verdict)
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "a", Config: record.TopicConfig{Partitions: 3, Keys: keys}}))
		for i, verdict := range want {
			o := d.spread(entry.Batch{}, 0, uint16(i+1))
			require.Equal(t, verdict, o.Verdict, "%v, %d", keys, i+1)
			if verdict == Accepted {
				require.Len(t, o.Spread.Offsets, i+1)
			}
		}
	}
}

func TestOneFullPartitionRefusesASpreadPartWhole(t *testing.T) {
	d := newProducing(t)
	d.topics.byID.Edit(d.topics.byName("a:1").ID).IsFull = true
	require.Equal(t, TopicFull, d.spread(entry.Batch{}, 1, 2).Verdict)
	require.Zero(t, d.Next)
}
