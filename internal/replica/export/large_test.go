package export

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

const largeCluster = "11111111-0000-4000-8000-000000000001"

func batchOfValues(sizes ...int) *Batch {
	b := &Batch{Count: uint32(len(sizes))}
	for _, size := range sizes {
		value := protowire.AppendBytes(protowire.AppendTag(nil, record.FieldValue, protowire.BytesType), make([]byte, size))
		b.Records = record.AppendToBatch(b.Records, value)
	}
	return b
}

func TestOnlyVersion5HasALargeRecord(t *testing.T) {
	large := batchOfValues(record.MaxLargeBytes)
	h := NewHeader(largeCluster, []Topic{{Name: record.DefaultTopic, Next: 1, LargestPart: uint32(len(large.Records))}})
	require.Equal(t, entry.Format5, h.Format())
	var file bytes.Buffer
	w, err := NewWriter(&file, h)
	require.NoError(t, err)
	require.NoError(t, w.Batch(large))
	require.NoError(t, w.End())
	require.EqualValues(t, entry.Format5, binary.LittleEndian.Uint32(file.Bytes()[len(magic):]))

	r, err := NewReader(bytes.NewReader(file.Bytes()))
	require.NoError(t, err)
	require.Equal(t, h, r.Header)
	got, err := r.Next()
	require.NoError(t, err)
	require.True(t, bytes.Equal(large.Records, got.Records))
	_, err = r.Next()
	require.ErrorIs(t, err, io.EOF)

	// A reader allocates no more than the header has announced.
	r, err = NewReader(bytes.NewReader(file.Bytes()))
	require.NoError(t, err)
	r.remaining[0].LargestPart--
	_, err = r.Next()
	require.ErrorContains(t, err, "exceeds the limit")

	relabelled := binary.LittleEndian.AppendUint32([]byte(magic), entry.FormatExtended)
	relabelled = appendChecksum(append(relabelled, file.Bytes()[len(relabelled):headerBytes-4]...), 0)
	_, err = NewReader(bytes.NewReader(append(relabelled, file.Bytes()[headerBytes:]...)))
	require.ErrorContains(t, err, "version 4 cannot have")
}

func TestAWriterRefusesWhatItsHeaderDoesNotAnnounce(t *testing.T) {
	for name, c := range map[string]struct {
		largest uint32
		batch   *Batch
	}{
		"no large part":   {0, batchOfValues(1 << 20)},
		"a smaller one":   {2 << 20, batchOfValues(2 << 20)},
		"several records": {4 << 20, batchOfValues(1<<20, 1<<20)},
	} {
		w, err := NewWriter(io.Discard, NewHeader(largeCluster, []Topic{{Name: record.DefaultTopic, Next: 2, LargestPart: c.largest}}))
		require.NoError(t, err, name)
		require.ErrorContains(t, w.Batch(c.batch), "exceeds the limit", name)
	}
	_, err := NewWriter(io.Discard, NewHeader(largeCluster, []Topic{{Name: "files", Next: 1, LargestPart: record.MaxLargePart + 1}}))
	require.ErrorContains(t, err, "the limit is")
}

func TestAnEmptyRangeNeedsNoVersion5(t *testing.T) {
	topics := []Topic{{Name: "files", Next: 5, LargestPart: 2 << 20}}
	require.NoError(t, Narrow(topics, 3, 3))
	require.EqualValues(t, versionTopics, NewHeader(largeCluster, topics).version())
}
