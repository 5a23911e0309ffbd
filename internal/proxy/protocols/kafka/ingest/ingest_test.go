package ingest

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

var (
	largest = Limits{Batch: record.MaxKafkaBatch, Record: record.MaxBytes}
	small   = Limits{Batch: 256 << 10, Record: 64 << 10}
)

func translate(ctx context.Context, raw []byte, limits Limits) (Batch, error) {
	h, err := ParseHeader(raw)
	if err != nil {
		return Batch{}, err
	}
	return Translate(ctx, &h, raw[HeaderBytes:], limits)
}

// checked translates a batch, and checks what must hold for any input.
func checked(t *testing.T, raw []byte, limits Limits) (Batch, error) {
	t.Helper()
	budget := membudget.New(1<<30, nil)
	b, err := translate(membudget.NewContext(t.Context(), budget.For("c")), raw, limits)
	require.Equal(t, b.Memory.Size(), budget.Usage(membudget.Expansion).Reserved)
	if err != nil {
		require.ErrorAs(t, err, new(*kafkaerr.Error))
		return b, err
	}
	require.GreaterOrEqual(t, b.Memory.Size(), cap(b.Buffer.ReadOnlyData()))
	require.LessOrEqual(t, len(b.Parts), record.MaxParts)
	rest := b.Buffer.ReadOnlyData()
	count := uint32(0)
	for i, p := range b.Parts {
		stored, err := record.StoreBatch(p.Records, p.Count, limits.Record, math.MaxInt64)
		require.NoError(t, err)
		require.True(t, p.Count == 1 || len(stored) <= record.KafkaPartBytes)
		require.Equal(t, i > 0, p.Joined)
		require.Same(t, &rest[0], &p.Records[0])
		rest = rest[len(p.Records):]
		count += p.Count
	}
	require.Empty(t, rest)
	require.Equal(t, binary.BigEndian.Uint32(raw[atCount:]), count)
	return b, nil
}

// randomBatch returns a batch, and its translation by protobuf's own encoder.
func randomBatch(t testing.TB, rng *rand.Rand) (_ kafkabatch.Batch, want []byte) {
	some := func() []byte {
		return [][]byte{nil, {}, {0xff}, bytes.Repeat([]byte{byte(rng.Int())}, rng.IntN(1<<rng.IntN(14)))}[rng.IntN(4)]
	}
	base := rng.Int64N(2e12)
	var records []kmsg.Record
	for range 1 + rng.IntN(12) {
		at := [][2]int64{{-1, 0}, {0, 1}, {1, 1e6}, {-5, -5e6}, {base, base * 1e6}, {maxMillis, maxMillis * 1e6}}[rng.IntN(6)]
		r := kmsg.Record{Key: some(), Value: some(), TimestampDelta64: at[0] - base}
		ours := &logv1.Record{Key: r.Key, Value: r.Value, Timestamp: at[1], NullValue: r.Value == nil, EmptyKey: r.Key != nil && len(r.Key) == 0}
		for range rng.IntN(4) {
			h := kmsg.Header{Key: []string{"", "a", "é"}[rng.IntN(3)], Value: some()}
			r.Headers = append(r.Headers, h)
			ours.Headers = append(ours.Headers, &logv1.Header{Key: h.Key, Value: h.Value, NullValue: h.Value == nil})
		}
		encoded, err := proto.Marshal(ours)
		require.NoError(t, err)
		records = append(records, r)
		want = record.AppendToBatch(want, encoded)
	}
	b := kafkabatch.New(records...)
	b.FirstTimestamp = base
	return b, want
}

func TestRandomBatchesKeepTheirRecordsAndMutationsDoNoHarm(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		plain, want := randomBatch(t, rng)
		for _, codec := range kafkabatch.Codecs {
			sent := plain.Compressed(codec)
			got, err := checked(t, sent.Bytes(), small)
			require.NoError(t, err, codec.Name)
			require.Equal(t, want, got.Buffer.ReadOnlyData(), codec.Name)

			cut := sent
			cut.Records = sent.Records[:rng.IntN(len(sent.Records))]
			_, err = checked(t, cut.Bytes(), small)
			require.ErrorIs(t, err, kerr.InvalidRecord, codec.Name)

			sent.Records = slices.Clone(sent.Records)
			for range 10 {
				sent.Records[rng.IntN(len(sent.Records))] = byte(rng.Int())
				_, _ = checked(t, sent.Bytes(), small)
			}
		}
	}
}

func FuzzTranslate(f *testing.F) {
	for _, codec := range kafkabatch.Codecs {
		b := kafkabatch.New(kmsg.Record{Key: []byte{}, Value: make([]byte, 90)}, kmsg.Record{Headers: []kmsg.Header{{Key: "h"}}}).Compressed(codec)
		f.Add(b.Attributes, b.NumRecords, b.FirstTimestamp, b.Records)
	}
	f.Add(int16(0), int32(0), int64(0), kafkabatch.Of("v").Bytes())
	f.Fuzz(func(t *testing.T, attributes int16, count int32, timestamp int64, data []byte) {
		_, _ = checked(t, data, small)
		b := kafkabatch.Batch{RecordBatch: kmsg.RecordBatch{
			Magic: 2, Attributes: attributes, NumRecords: count, LastOffsetDelta: count - 1, FirstTimestamp: timestamp, Records: data,
		}}
		_, _ = checked(t, b.Bytes(), small)
	})
}

func TestRefusals(t *testing.T) {
	type batch = kafkabatch.Batch
	with := func(change func(*batch)) []byte {
		b := kafkabatch.Of("a", "b")
		change(&b)
		return b.Bytes()
	}
	claiming := func(n int32) []byte {
		return with(func(b *batch) { b.NumRecords, b.LastOffsetDelta = n, n-1 })
	}
	good := claiming(2)
	for _, tc := range []struct {
		raw  []byte
		code *kerr.Error
		why  string
	}{
		{nil, kerr.InvalidRecord, "has 0 bytes"},
		{good[:len(good)-1], kerr.InvalidRecord, "exactly one batch"},
		{slices.Concat(good, good), kerr.InvalidRecord, "exactly one batch"},
		{slices.Concat(make([]byte, 12), good[12:]), kerr.CorruptMessage, "claims 12 bytes"},
		{slices.Concat(good[:len(good)-1], []byte{1}), kerr.CorruptMessage, "checksum"},
		{new(kmsg.MessageV0).AppendTo(nil), kerr.UnsupportedForMessageFormat, "format 0"},
		{(&kmsg.MessageV1{Magic: 1}).AppendTo(nil), kerr.UnsupportedForMessageFormat, "format 1"},
		{with(func(b *batch) { b.Magic = 3 }), kerr.CorruptMessage, "format 3"},
		{with(func(b *batch) { b.Attributes = controlBit }), kerr.InvalidRecord, "control"},
		{with(func(b *batch) { b.Attributes = 5 }), kerr.UnsupportedCompressionType, "codec 5"},
		{with(func(b *batch) { b.Attributes = 3 }), kerr.InvalidRecord, "no LZ4 frame"},
		{with(func(b *batch) { b.LastOffsetDelta = 2 }), kerr.InvalidRecord, "last offset delta is 2"},
		{with(func(b *batch) { b.ProducerID = 7 }), kerr.InvalidRecord, "negative"},
		{with(func(b *batch) { b.FirstTimestamp = maxMillis + 1 }), kerr.InvalidTimestamp, "milliseconds"},
		{claiming(0), kerr.InvalidRecord, "at least one"},
		{claiming(1), kerr.InvalidRecord, "follow the last"},
		{claiming(math.MaxInt32), kerr.InvalidRecord, "record 2 of"},
		{kafkabatch.New(kmsg.Record{Headers: []kmsg.Header{{Key: "\xff"}}}).Bytes(), kerr.InvalidRecord, "UTF-8"},
		{kafkabatch.Zeros(1, small.Record).Bytes(), kerr.MessageTooLarge, "the limit is 65536"},
		{kafkabatch.Of("a", string(make([]byte, small.Record))).Bytes(), kerr.MessageTooLarge, "record 1 has"},
		{kafkabatch.Of(string(make([]byte, small.Record)), "a").Bytes(), kerr.RecordListTooLarge, "record 0 has"},
		{kafkabatch.Zeros(small.Batch/record.Overhead, 0).Bytes(), kerr.MessageTooLarge, "kafka.max_batch_size"},
	} {
		_, err := checked(t, tc.raw, small)
		assert.ErrorIs(t, err, tc.code, tc.why)
		assert.ErrorContains(t, err, tc.why)
	}
}

func TestTheLimitOfABatchIsExact(t *testing.T) {
	const counted = 1000 * (2 + 100 + 2 + record.Overhead)
	for _, codec := range kafkabatch.Codecs {
		raw := kafkabatch.Zeros(1000, 100).Compressed(codec).Bytes()
		_, err := checked(t, raw, Limits{Batch: counted, Record: 104})
		require.NoError(t, err, codec.Name)
		_, err = checked(t, raw, Limits{Batch: counted - 1, Record: 104})
		require.ErrorIs(t, err, kerr.MessageTooLarge, codec.Name)
	}
}

// KF1: a batch that needed more parts could not be one entry.
func TestEveryMixOfSizesFitsOneGroup(t *testing.T) {
	const part = record.KafkaPartBytes
	zeros := make([]byte, part)
	for _, sizes := range [][]int{{part/2 - 21}, {0, part - 39}, append(make([]int, minRecordsPerPart+1), part)} {
		for _, total := range []int{13 << 20, record.MaxKafkaBatch} {
			var records []kmsg.Record
			for i := 0; total >= sizes[i]+6+record.Overhead; i = (i + 1) % len(sizes) {
				records = append(records, kmsg.Record{Value: zeros[:sizes[i]]})
				total -= sizes[i] + 6 + record.Overhead
			}
			_, err := checked(t, kafkabatch.New(records...).Bytes(), largest)
			require.NoError(t, err)
		}
	}
}

func TestRecordsThatOutgrowTheGuess(t *testing.T) {
	const count = 3000
	want, err := proto.Marshal(&logv1.Record{Value: []byte("v"), Timestamp: 1, Headers: slices.Repeat([]*logv1.Header{{NullValue: true}}, count)})
	require.NoError(t, err)
	for _, codec := range kafkabatch.Codecs {
		got, err := checked(t, kafkabatch.New(kmsg.Record{Value: []byte("v"), Headers: make([]kmsg.Header, count)}).Compressed(codec).Bytes(), small)
		require.NoError(t, err, codec.Name)
		require.Equal(t, record.AppendToBatch(nil, want), got.Buffer.ReadOnlyData(), codec.Name)
	}
}

func TestABufferThatIsTooSmallIsNoCorruption(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	want := typicalBatch().Records
	for _, c := range kafkabatch.Codecs[1:] {
		src := c.Compress(want)
		for _, size := range []int{1, 128 << 10, rng.IntN(len(want)), rng.IntN(len(want)), len(want) - 1} {
			_, err := codec(c.ID).decompress(make([]byte, size), src)
			require.ErrorIs(t, err, errNoSpace, "%s into %d bytes", c.Name, size)
		}
		got, err := codec(c.ID).decompress(make([]byte, len(want)), src)
		require.NoError(t, err, c.Name)
		require.True(t, bytes.Equal(want, got), c.Name)
	}
}

func TestLZ4FrameOptions(t *testing.T) {
	want := bytes.Repeat([]byte("abcdefg"), 30_000)
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	require.NoError(t, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(want)))))
	_, err := w.Write(want)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	// The second frame has a stored block, and a block that copies it.
	frame.WriteString("\x04\x22\x4d\x18\x40\x40\xc0" + "\x04\x00\x00\x80wxyz" + "\x09\x00\x00\x00\x00\x04\x00\x5012345" + "\x00\x00\x00\x00")
	want = append(want, "wxyzwxyz12345"...)

	got, err := decompressLZ4(make([]byte, len(want)), frame.Bytes())
	require.NoError(t, err)
	require.Equal(t, want, got)
	for missing := 1; missing < 20; missing++ {
		_, err = decompressLZ4(make([]byte, len(want)-missing), frame.Bytes())
		require.ErrorIs(t, err, errNoSpace)
	}
}

// KF9
func TestABombAllocatesByTheLimit(t *testing.T) {
	bomb := kafkabatch.Zeros(1, 8<<20)
	for _, codec := range kafkabatch.Codecs {
		raw := bomb.Compressed(codec).Bytes()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := checked(t, raw, small)
		runtime.ReadMemStats(&after)
		require.ErrorIs(t, err, kerr.MessageTooLarge, codec.Name)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(3<<20), codec.Name)
	}
}

func TestRecordsCostNoAllocation(t *testing.T) {
	if testutil.Race {
		t.Skip("with the race detector, sync.Pool drops decoders at random")
	}
	for _, codec := range kafkabatch.Codecs {
		raw := typicalBatch().Compressed(codec).Bytes()
		require.Less(t, testing.AllocsPerRun(3, func() {
			b, err := translate(t.Context(), raw, largest)
			require.NoError(t, err)
			b.Buffer.Free()
		}), 100.0, codec.Name)
	}
}

// The records grow in translation, and the codec does not tell their size, so each batch asks for more memory twice.
func TestTranslationsNeverWaitForEachOther(t *testing.T) {
	plain := kafkabatch.Zeros(4000, 50)
	plain.FirstTimestamp = -2
	raw := plain.Compressed(kafkabatch.LZ4).Bytes()
	testutil.Bubble(t, func(t *testing.T) {
		budget := membudget.New(2<<20, nil)
		var clients sync.WaitGroup
		for range 20 {
			clients.Go(func() {
				b, err := translate(membudget.NewContext(t.Context(), budget.ForConn("")), raw, largest)
				assert.NoError(t, err)
				time.Sleep(time.Millisecond)
				b.Memory.Release()
			})
		}
		clients.Wait()
		require.Zero(t, budget.Usage(membudget.Expansion))
	})
}

func TestASmallBatchPassesLargeOnesThatWait(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		budget := membudget.New(16<<20, nil)
		send := func(size int) error {
			_, err := translate(membudget.NewContext(t.Context(), budget.ForConn("")), kafkabatch.Zeros(4, size).Bytes(), largest)
			return err
		}
		require.NoError(t, send(1e6))
		large := make(chan error)
		go func() { large <- send(1e6) }()
		synctest.Wait()
		require.NoError(t, send(100))
		require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(<-large))
	})
}

func typicalBatch() kafkabatch.Batch {
	records := make([]kmsg.Record, 5000)
	for i := range records {
		key := binary.BigEndian.AppendUint64(nil, uint64(i)*0x9e3779b97f4a7c15)
		records[i] = kmsg.Record{Key: key, Value: bytes.Repeat(key, 12), Headers: []kmsg.Header{{Key: "id", Value: key}}}
	}
	b := kafkabatch.New(records...)
	b.FirstTimestamp = 1.8e12
	return b
}

func BenchmarkTranslate(b *testing.B) {
	plain := typicalBatch()
	for _, codec := range kafkabatch.Codecs {
		b.Run(codec.Name, func(b *testing.B) {
			raw := plain.Compressed(codec).Bytes()
			b.SetBytes(int64(len(plain.Records)))
			b.ReportAllocs()
			for b.Loop() {
				got, err := translate(b.Context(), raw, largest)
				require.NoError(b, err)
				got.Buffer.Free()
			}
		})
	}
}
