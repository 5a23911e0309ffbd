package machine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// echoEntry has a proxy's deletion in both partitions of the topic "k".
func echoEntry() []byte {
	key := []byte("ann")
	p := record.Part{Topic: "k", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone(key, 1)), Spread: record.Spread{Partitions: 2}}
	echo := entry.Echo{Partition: uint32(1 - record.PartitionOfKey(key, 2)), Records: p.Records}
	return entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Producer: [16]byte{1}, Count: 1, Parts: []record.Part{p}, Echoes: []entry.Echo{echo}})
}

var keysInTwoPartitions = record.TopicConfig{Partitions: 2, Keys: record.KeysNewest}

func TestAnEchoIsAppendedOnce(t *testing.T) {
	d := newProducing(t)
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "k", Config: keysInTwoPartitions}))
	require.Len(t, d.apply(echoEntry()).Accepted, 2)
	require.Equal(t, Overlap{EchoEnd: d.Next}, OverlapOf(slices.Values(d.topics.rowsOf("k"))))
	require.Empty(t, d.apply(echoEntry()).Accepted)
}

// K4
func TestAPartitionThatIsCopiedLateIsDoubtful(t *testing.T) {
	const source = "aaaaaaaa-0000-4000-8000-000000000001"
	d := newProducing(t)
	d.apply(entry.ChangeMirror(entry.MirrorChange{Op: entry.Follow, Peer: source, Patterns: []string{"k"}}))
	bindings := []entry.Binding{{Name: "k", SourceID: 7, Config: keysInTwoPartitions}, {Name: "k:1", SourceID: 8, Config: keysInTwoPartitions}}
	d.apply(entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: source, Bindings: bindings}))
	doubtAfter := func(b entry.Binding, index uint64) record.Offset {
		one := record.Batch{First: d.topics.byName(b.Name).Next, Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte("ann"), 1))}
		data, err := entry.Copy(source, []entry.CopiedBatch{{Topic: b.Name, SourceID: b.SourceID, SourceIndex: index, Batch: one}})
		require.NoError(t, err)
		require.Len(t, d.apply(data).Accepted, 1)
		return d.topics.byName(b.Name).Keys.Partition.DoubtfulBefore
	}
	require.Zero(t, doubtAfter(bindings[0], 20))
	require.EqualValues(t, 1, doubtAfter(bindings[1], 10))
	require.EqualValues(t, 1, doubtAfter(bindings[1], 30))
}

func FuzzEchoes(f *testing.F) {
	whole := echoEntry()
	random := rand.New(rand.NewPCG(1, 2))
	for i := range whole {
		changed := slices.Clone(whole)
		changed[i] = byte(random.Uint32())
		f.Add(changed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = entry.Batches(data, func(b *entry.Batch) { // a refusal is fine
			for _, e := range b.Echoes {
				require.Equal(t, b.PartOf(&e).Records, data[e.Pos:][:len(e.Records)])
			}
		})
	})
}
