package sim

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// A leader prepares a part for the topic as it sees it, and the topic may be another by the time of the verdict. In a
// cluster that takes a race. Here it is the normal case, since the entries are random.
func TestPartitionsAgainstTheModel(t *testing.T) {
	seen := map[machine.Verdict]int{}
	for seed := range uint64(20) {
		rng, model, m := rand.New(rand.NewPCG(seed, 0)), newSimModel(2, 8), machine.New()
		limits := tinyLimits(rng, 2*simMaxPartitions-2)
		limits.Cursors += 2
		data := entry.SetFormat(entry.NewestFormat, limits)
		for index := uint64(1); index < 500; index++ {
			require.NoError(t, applyToBoth(t, m, model, index, data, seen), "seed %d", seed)
			if rng.IntN(50) == 0 {
				m = throughCheckpoint(t, m)
			}
			_, err := model.compareConsumers(m)
			require.NoError(t, err, "seed %d, entry %d", seed, index)
			require.NoError(t, model.compareIDs(m), "seed %d, entry %d", seed, index)
			require.NoError(t, model.comparePartitions(m), "seed %d, entry %d", seed, index)
			data = randomPartitionEntry(rng)
		}
	}
	for _, v := range []machine.Verdict{
		machine.Accepted, machine.Duplicate, machine.Repeated, machine.OtherRecords, machine.NotFound, machine.NoKeys,
		machine.Partitioned, machine.OtherPartitions, machine.Gap, machine.Fenced, machine.NullKey, machine.KeysChanged,
	} {
		require.Greater(t, seen[v], 10, "the verdict %q occurred too rarely", v)
	}
}

func randomPartitionEntry(rng *rand.Rand) []byte {
	name := wholeName(rng)
	config := record.TopicConfig{Keys: record.KeyMode(rng.IntN(3)), Partitions: record.PartitionsField(1 + rng.Uint32N(simMaxPartitions))}
	b := entry.Batch{}
	switch k := rng.IntN(100); {
	case k < 8:
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name, Config: config, Creator: rng.Uint64N(4) / 3})
	case k < 16:
		fields := []record.TopicFields{record.SetsPartitions, record.SetsKeys, record.SetsPartitions | record.SetsKeys}[rng.IntN(3)]
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: name, Config: config, Fields: fields})
	case k < 18:
		return entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: name})
	case k < 24:
		c := entry.ConsumerChange{Op: []entry.ConsumerOp{entry.Ensure, entry.Rewind, entry.Remove}[rng.IntN(3)], IsWhole: rng.IntN(3) > 0}
		c.Consumer = record.Consumer{Topic: name, Name: "c"}
		c.Next = record.Offset(rng.IntN(3))
		c.Creator = rng.Uint64N(4) / 3
		if !c.IsWhole {
			c.Topic = record.RowName(name, rng.IntN(2))
		}
		return entry.ChangeConsumer(c)
	case k < 60:
		b.Parts = randomKafkaGroup(rng, record.RowName(name, rng.IntN(2)))
	default:
		b.Parts = []record.Part{randomPart(rng, name), randomPart(rng, wholeName(rng))}
		b.Parts[0].Key = record.Key{byte(rng.IntN(2) * rng.IntN(12))}
		b.Parts[1].Joined = rng.IntN(3) == 0
		if b.Parts[0].Key != (record.Key{}) {
			b.Digests = []uint32{1 + rng.Uint32N(4)/3, 1}
		}
		if rng.IntN(3) == 0 { // the machine has space for two of the three producers, so a batch may be new or a repeat
			b.Producer = [16]byte{byte(1 + rng.IntN(3))}
		}
	}
	b.Count = countOf(b.Parts)
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

// randomPart returns a part with three records, prepared for any count of partitions.
func randomPart(rng *rand.Rand, name string) record.Part {
	last := keyedRecord(randomKey(rng), "v")
	if rng.IntN(8) == 0 {
		last = string(record.Tombstone([]byte(randomKey(rng)), 1))
	}
	p := record.Part{Topic: name, Count: 3, Records: framed(keyedRecord(randomKey(rng), "v"), keylessRecord("v"), last)}
	switch k := rng.IntN(10); k {
	case 0, 1: // for a topic with one partition
	case 2:
		p.Spread.IsDeclined = true
	case 3:
		p.Conditional = true
	case 4:
		p.Topic = record.RowName(name, rng.IntN(simMaxPartitions))
		p.NamesPartition = true
	default:
		count := 2 + rng.IntN(simMaxPartitions-1)
		p.Spread = record.Spread{Partitions: uint16(count), Keyless: uint16(rng.IntN(count))}
		p.Records = p.Spread.Sort(p.Records)
	}
	return p
}

// randomKafkaGroup returns a batch with one or two parts. Its numbers are small, so that they often fit those of earlier ones.
func randomKafkaGroup(rng *rand.Rand, partition string) []record.Part {
	group := make([]record.Part, 1+rng.IntN(2))
	for i := range group {
		records := []string{keylessRecord("v"), keyedRecord("k", "") + nullValue, string(record.Tombstone([]byte("k"), 1)), keyedRecord("k", "v")}
		rec := records[min(rng.IntN(20), len(records)-1)]
		group[i] = record.Part{Topic: partition, NamesPartition: true, Count: 1, Records: framed(rec), Joined: i > 0}
	}
	group[0].Kafka = &record.KafkaBatch{
		ProducerID: rng.Int64N(3) - 1, Principal: rng.Uint64N(2), Epoch: int16(rng.IntN(6) / 4),
		Sequence: sequenceAfter(1<<31-1, rng.Int32N(5)), HasPredecessor: rng.IntN(4) == 0,
	}
	return group
}
