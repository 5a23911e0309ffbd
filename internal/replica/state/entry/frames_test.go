package entry

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/wire/record"
)

// randomPart returns a part with records, and usually with their frames.
func randomPart(random *rand.Rand) record.Part {
	p := record.Part{Topic: "t", Due: record.Millis(random.IntN(2)), HasWriter: random.IntN(2) == 0, Key: record.Key{byte(random.IntN(2))}}
	frames := 1
	if random.IntN(2) == 0 {
		frames += random.IntN(4)
		p.Spread.Partitions = 20
	}
	for i := range frames {
		frame := record.Frame{
			Count: 1 + random.Uint32N(5), Sum: random.Uint64(), MaxTimestamp: random.Int64(),
			HasTombstone: random.IntN(2) == 0, HasDueTime: random.IntN(2) == 0, HasUntimed: random.IntN(2) == 0,
		}
		if p.IsSpread() {
			frame.Partition = uint16(3*i + random.IntN(3))
		}
		from := len(p.Records)
		for range frame.Count {
			p.Records = record.AppendToBatch(p.Records, bytes.Repeat([]byte{byte(random.Uint32())}, random.IntN(300)))
		}
		frame.Size = uint32(len(p.Records) - from)
		frame.Data = compressed.Append(nil, p.Records[from:])
		p.Frames = append(p.Frames, frame)
		p.Count += frame.Count
	}
	if random.IntN(4) == 0 {
		p.Frames = nil
	}
	return p
}

func entryOf(parts ...record.Part) []byte {
	b := Batch{Parts: parts}
	for i := range parts {
		b.Count += parts[i].Count
	}
	return AppendParts(BeginData(nil, 1), &b)
}

func zerosPart(size int) record.Part {
	records := make([]byte, size) // each byte is an empty record
	frame := record.Frame{Data: compressed.Append(nil, records), Count: uint32(size), Size: uint32(size)}
	return record.Part{Topic: "t", Count: frame.Count, Frames: []record.Frame{frame}}
}

func TestCompressedPartsRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var parts []record.Part
		for range 1 + random.IntN(4) {
			parts = append(parts, randomPart(random))
		}
		data := entryOf(parts...)
		require.LessOrEqual(t, len(data), 2+(&Batch{Parts: parts}).Size())
		require.NoError(t, Batches(data, func(b *Batch) { require.Equal(t, parts, b.Parts) }))
		requireConsistent(t, data)

		needed := 0
		require.NoError(t, BatchesAsStored(data, func(b *Batch) { needed = b.NeededFormat() }))
		isCompressed := slices.ContainsFunc(parts, func(p record.Part) bool { return p.Frames != nil })
		require.Equal(t, isCompressed, needed == Format5)

		data[random.IntN(len(data))] ^= 1 << random.IntN(8)
		requireConsistent(t, data)
	}
}

// requireConsistent checks what the state machine and the offset index rely on, in whatever the parser accepts of data.
func requireConsistent(t *testing.T, data []byte) {
	_ = BatchesAsStored(data, func(b *Batch) {
		for i := range b.Parts {
			p := &b.Parts[i]
			if p.Frames == nil {
				continue
			}
			require.Nil(t, p.Records)
			require.False(t, b.IsHole())
			require.LessOrEqual(t, p.RecordBytes(), MaxBatchBytes)
			err := DecodeRecords(p)
			var count uint32
			for at, piece := range p.Pieces {
				require.Len(t, piece.Frames, 1)
				frame := piece.Frames[0].Data
				require.Equal(t, frame, data[b.PartPos[i]+at:][:len(frame)])
				if err == nil {
					require.NoError(t, record.CheckBatch(piece.Records, piece.Count))
				}
				count += piece.Count
			}
			require.Equal(t, p.Count, count)
		}
	})
}

func FuzzCompressedParts(f *testing.F) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 8 {
		f.Add(entryOf(randomPart(random), randomPart(random)))
	}
	f.Fuzz(requireConsistent)
}

func TestFramesMustFitTheirPart(t *testing.T) {
	for name, harm := range map[string]func(p *record.Part){
		"another count":    func(p *record.Part) { p.Count-- },
		"a partition":      func(p *record.Part) { p.Frames[0].Partition = 1 },
		"no frames":        func(p *record.Part) { p.Frames = []record.Frame{} },
		"no data":          func(p *record.Part) { p.Frames[0].Data = nil },
		"too many records": func(p *record.Part) { p.Frames[0].Size-- },
		"too large":        func(p *record.Part) { p.Frames[0].Size = MaxBatchBytes + 1 },
		"a condition":      func(p *record.Part) { p.If = &record.KeyCondition{Expect: record.ExpectAbsent} },
		"a partition twice": func(p *record.Part) {
			p.Spread.Partitions, p.Frames, p.Count = 2, slices.Repeat(p.Frames, 2), 2*p.Count
		},
		"beyond the count": func(p *record.Part) { p.Spread.Partitions, p.Frames[0].Partition = 2, 2 },
	} {
		p := zerosPart(100)
		require.NoError(t, BatchesAsStored(entryOf(p), func(*Batch) {}))
		harm(&p)
		require.ErrorIs(t, BatchesAsStored(entryOf(p), func(*Batch) { t.Error(name) }), ErrMalformed, name)
	}
}

func TestBatchesPassesOnNothingThatDoesNotDecode(t *testing.T) {
	for name, harm := range map[string]func(p *record.Part){
		"checksum": func(p *record.Part) { p.Frames[0].Data[len(p.Frames[0].Data)-1]++ },
		"size":     func(p *record.Part) { p.Frames[0].Size++ },
		"count":    func(p *record.Part) { p.Count, p.Frames[0].Count = 99, 99 },
	} {
		p := zerosPart(100)
		harm(&p)
		require.ErrorIs(t, Batches(entryOf(p), func(*Batch) { t.Error(name) }), ErrMalformed, name)
	}
}

func TestAnEntryDecodesToABoundedSize(t *testing.T) {
	p := zerosPart(MaxBatchBytes)
	parse := func(batches int) error {
		data := BeginData(nil, batches)
		for range batches {
			data = AppendParts(data, &Batch{Count: p.Count, Parts: []record.Part{p}})
		}
		return BatchesAsStored(data, func(*Batch) {})
	}
	const most = maxDecodedBytes / MaxBatchBytes
	require.NoError(t, parse(most))
	require.ErrorIs(t, parse(most+1), ErrMalformed)

	copied := CopiedBatch{Topic: "t", Batch: record.Batch{Count: 1, Records: record.AppendToBatch(nil, make([]byte, MaxBatchBytes-3))}}
	_, err := Copy("00000000-0000-4000-8000-000000000000", slices.Repeat([]CopiedBatch{copied}, most+1))
	require.ErrorAs(t, err, new(*record.InvalidError))
}
