package compressed_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
)

// sample returns size bytes, of which about the given share is random.
func sample(rng *rand.Rand, size int, randomShare float64) []byte {
	data := bytes.Repeat([]byte("order "), size/6+1)[:size]
	for i := range data {
		if rng.Float64() < randomShare {
			data[i] = byte(rng.Uint32())
		}
	}
	return data
}

func TestFramesDecodeToTheirRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		records := sample(rng, 1+rng.IntN(1<<rng.IntN(19)), float64(rng.IntN(3))/2)
		frame := compressed.Append(nil, records)
		require.LessOrEqual(t, len(frame), compressed.MaxBytes(len(records)))
		require.Equal(t, frame, compressed.Append(nil, records), "a frame must not depend on the encoder's earlier ones")

		got := make([]byte, len(records), len(records)+rng.IntN(2)*compressed.Slack)
		require.NoError(t, compressed.Decode(got, frame))
		require.Equal(t, records, got)
	}
}

func TestFramesMayEndAtAnyPlaceInABlock(t *testing.T) {
	const block = 64 << 10
	records := sample(rand.New(rand.NewPCG(7, 8)), 16*block, 1)
	for _, size := range []int{block - 1, block, block + 1, 2 * block, 16 * block} {
		frame := compressed.Append([]byte("before"), records[:size])
		frame, hasPrefix := bytes.CutPrefix(frame, []byte("before"))
		require.True(t, hasPrefix)
		require.LessOrEqual(t, len(frame), compressed.MaxBytes(size))
		got := make([]byte, size)
		require.NoError(t, compressed.Decode(got, frame))
		require.Equal(t, records[:size], got)
		frame[len(frame)/2] ^= 1
		require.ErrorIs(t, compressed.Decode(got, frame), compressed.ErrCorrupt)
	}
}

func TestSeveralFramesDecodeAsOne(t *testing.T) {
	frames := compressed.Append(compressed.Append(nil, []byte("first, ")), []byte("second"))
	got := make([]byte, len("first, second"))
	require.NoError(t, compressed.Decode(got, frames))
	require.Equal(t, "first, second", string(got))
}

func TestAWrongSizeIsCorruption(t *testing.T) {
	frame := compressed.Append(nil, make([]byte, 100_000))
	for _, size := range []int{0, 1, 99_999, 100_001} {
		require.ErrorIs(t, compressed.Decode(make([]byte, size, size+compressed.Slack), frame), compressed.ErrCorrupt, "size %d", size)
	}
}

func TestAChangedBitNeverGivesOtherRecords(t *testing.T) {
	records := sample(rand.New(rand.NewPCG(3, 4)), 2000, 0.1)
	frame := compressed.Append(nil, records)
	for bit := range 8 * len(frame) {
		changed := bytes.Clone(frame)
		changed[bit/8] ^= 1 << (bit % 8)
		got := make([]byte, len(records))
		if err := compressed.Decode(got, changed); err != nil {
			require.ErrorIs(t, err, compressed.ErrCorrupt)
		} else {
			require.Equal(t, records, got, "bit %d", bit)
		}
	}
}

// FuzzDecode checks that no input makes Decode write beyond its slack. Callers keep other records there.
func FuzzDecode(f *testing.F) {
	f.Add(compressed.Append(nil, make([]byte, 5000)), uint16(5000))
	f.Add(compressed.Append(nil, sample(rand.New(rand.NewPCG(5, 6)), 5000, 0.1)), uint16(100))
	f.Fuzz(func(t *testing.T, frames []byte, size uint16) {
		guard := bytes.Repeat([]byte{0xa5}, 1024)
		memory := append(make([]byte, int(size)+compressed.Slack), guard...)
		if err := compressed.Decode(memory[:size], frames); err != nil {
			require.ErrorIs(t, err, compressed.ErrCorrupt)
		}
		require.Equal(t, guard, memory[int(size)+compressed.Slack:])
	})
}
