package entry

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestAKafkaBatchKeepsItsFieldsInAnEntry(t *testing.T) {
	for _, k := range []*record.KafkaBatch{
		nil, {}, {ProducerID: -1},
		{ProducerID: math.MaxInt64, Epoch: math.MaxInt16, Sequence: math.MaxInt32, HasPredecessor: true, Principal: math.MaxUint64},
	} {
		h := Batch{Count: 1, Parts: []record.Part{{Topic: "a", Count: 1, Records: []byte{0}, NamesPartition: true, HasWriter: true, Kafka: k}}}
		require.LessOrEqual(t, len(AppendParts(nil, &h)), h.Size())
		require.NoError(t, Batches(AppendParts(BeginData(nil, 1), &h), func(got *Batch) { require.Equal(t, h.Parts, got.Parts) }))
	}
}

// KF1.
func TestAKafkaGroupHasOneTopicAndNoOptions(t *testing.T) {
	for name, spoil := range map[string]func(first, second *record.Part){
		"two topics":          func(_, p *record.Part) { p.Topic = "b" },
		"two sequences":       func(_, p *record.Part) { p.Kafka = new(record.KafkaBatch) },
		"a condition":         func(_, p *record.Part) { p.Conditional = true },
		"a request id":        func(p, _ *record.Part) { p.Key[0] = 1 },
		"a negative sequence": func(p, _ *record.Part) { p.Kafka.Sequence = -1 },
	} {
		parts := []record.Part{
			{Topic: "a", Count: 1, Records: []byte{0}, Kafka: new(record.KafkaBatch)},
			{Topic: "a", Count: 1, Records: []byte{0}, Joined: true},
		}
		require.NoError(t, CheckParts(parts, 2))
		spoil(&parts[0], &parts[1])
		require.Error(t, CheckParts(parts, 2), name)
	}
}
