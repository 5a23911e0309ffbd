package admit

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func newCompressingNode(t *testing.T) *node {
	n := newNode(t)
	for _, name := range []string{"small", "other"} {
		n.create(name, record.TopicConfig{Compression: record.Zstd})
	}
	return n
}

// jsonPart returns records of about 1 KiB with different keys, which have at least size bytes together.
func jsonPart(topic string, size int) record.Part {
	random := rand.New(rand.NewPCG(1, uint64(size)))
	p := record.Part{Topic: topic}
	for ; len(p.Records) < size; p.Count++ {
		var value []byte
		for len(value) < 970 {
			value = fmt.Appendf(value, `{"user":%d,"event":%q,"amount":%d,"currency":"EUR","source":"checkout-service"},`,
				random.IntN(1e5), []string{"view", "click", "purchase"}[random.IntN(3)], random.IntN(500))
		}
		p.Records = record.AppendToBatch(p.Records, recordOf(fmt.Sprint("k", p.Count), string(value)))
	}
	return p
}

func noisePart(topic string, size int) record.Part {
	noise := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	return write(topic, "k", string(noise))
}

func (n *node) compresses(p record.Part) bool { return n.admitted(batchOf(p)).Parts[0].Frames != nil }

func TestOnlyLargePartsOfCompressedTopicsGetFrames(t *testing.T) {
	n := newCompressingNode(t)
	n.create("wide", record.TopicConfig{Compression: record.Zstd, Partitions: 4})
	n.create("users", record.TopicConfig{Compression: record.Zstd, Keys: record.KeysNewest})
	const least = entry.MinCompressedBytes

	require.False(t, n.compresses(jsonPart("plain", least)))
	require.False(t, n.compresses(jsonPart("missing", least)))
	require.False(t, n.compresses(jsonPart("small", least-1100)))
	require.True(t, n.compresses(jsonPart("small", least)))
	require.True(t, n.compresses(fromKafka(jsonPart("small", least))))
	require.False(t, n.compresses(jsonPart("wide", 3*least)), "its pieces are too small")
	require.Len(t, n.admitted(batchOf(jsonPart("wide", 4*least))).Parts[0].Frames, 4)

	conditional := write("users", "k", strings.Repeat("v", least))
	require.True(t, n.compresses(conditional))
	conditional.If = &record.KeyCondition{Expect: record.ExpectAbsent}
	require.False(t, n.compresses(conditional))

	large := batchOf(write("small", "k", strings.Repeat("v", entry.MaxBatchBytes)))
	large.IsDeadLetter = true
	require.Nil(t, n.admitted(large).Parts[0].Frames)
}

func TestFramesHaveTheFinalRecords(t *testing.T) {
	n := newCompressingNode(t)
	n.create("ledger", record.TopicConfig{Compression: record.Zstd, AppendOnly: true})
	sent := batchOf(jsonPart("ledger", entry.MinCompressedBytes))
	got := n.admitted(sent).Parts[0]
	require.Nil(t, sent.Parts[0].Frames, "the caller's parts stay as they were")
	decoded := record.Part{Frames: got.Frames}
	require.NoError(t, entry.DecodeRecords(&decoded))
	require.Equal(t, got.Records, decoded.Records)
	first, _, _ := record.Cut(decoded.Records)
	require.Equal(t, "ann", string(record.Header(first, record.HeaderWriter)))

	require.ErrorAs(t, n.refusal(batchOf(got)), new(*record.InvalidError), "a caller's frames could have other records")
}

func TestATopicPausesAfterAPartThatDoesNotShrink(t *testing.T) {
	n := newCompressingNode(t)
	require.False(t, n.compresses(noisePart("small", entry.MinCompressedBytes)))
	require.True(t, n.compresses(jsonPart("other", entry.MinCompressedBytes)))
	p := jsonPart("small", entry.MinCompressedBytes)
	for range pauseParts {
		require.False(t, n.compresses(p))
	}
	require.True(t, n.compresses(p))
	require.Empty(t, n.compressor.pauses)
}

func TestAFrameWithOtherRecordsFailsItsVerification(t *testing.T) {
	c := newCompressor(nil, hclog.NewNullLogger())
	p, other := write("t", "k", "one"), write("t", "k", "two")
	require.True(t, c.verify(&scratch{frame: compressed.Append(nil, p.Records)}, &p))
	require.False(t, c.verify(&scratch{frame: compressed.Append(nil, other.Records)}, &p))
	require.False(t, c.verify(&scratch{frame: p.Records}, &p))
}

func TestTheThrottleIsChargedWhatTheLogStores(t *testing.T) {
	n := newCompressingNode(t)
	p := n.admitted(batchOf(jsonPart("small", 100_000))).Parts[0]
	require.Zero(t, n.LessSavings(10))
	require.Equal(t, p.StoredBytes(), n.LessSavings(len(p.Records)-10))
	require.Equal(t, 10, n.LessSavings(10))
}

// BenchmarkCompress shows from which size a part is worth compressing, and what a read of one of its records costs.
func BenchmarkCompress(b *testing.B) {
	for _, kib := range []int{8, 16, 64, 256, 1000} {
		p := jsonPart("t", kib<<10)
		c := newCompressor(nil, hclog.NewNullLogger())
		frame := c.compress(1, &p)[0].Data
		b.Run(fmt.Sprint("leader/", kib, "KiB"), func(b *testing.B) {
			b.SetBytes(int64(len(p.Records)))
			for b.Loop() {
				c.compress(1, &p)
			}
			b.ReportMetric(float64(len(frame))/float64(len(p.Records)), "ratio")
		})
		b.Run(fmt.Sprint("decode/", kib, "KiB"), func(b *testing.B) {
			records := make([]byte, len(p.Records), len(p.Records)+compressed.Slack)
			b.SetBytes(int64(len(records)))
			for b.Loop() {
				if err := compressed.Decode(records, frame); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
