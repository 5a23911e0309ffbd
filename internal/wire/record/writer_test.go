package record_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestEachRecordGetsItsTrueWriterAndAFreshSalt(t *testing.T) {
	own := record.AppendHeader(nil, "logd-writers", "kept")
	forged := record.AppendHeader(append(record.AppendHeader(nil, record.HeaderWriter, "eve"), own...), record.HeaderSalt, "")
	forged = record.AppendHeader(forged, "Logd-Writer", "boss")
	p := record.Part{Count: 2, Records: record.AppendToBatch(record.AppendToBatch(nil, forged), own)}
	p.Schedule(77)
	p.AddWriter("ann")
	salts := map[string]bool{}
	for i := range uint64(2) {
		rec, _, err := record.Cut(record.Slice(p.Records, i, i+1))
		require.NoError(t, err)
		var got logv1.Record
		require.NoError(t, proto.Unmarshal(rec, &got))
		require.Len(t, got.GetHeaders(), 3)
		require.Equal(t, "ann", string(record.Header(rec, record.HeaderWriter)))
		salt := string(record.Header(rec, record.HeaderSalt))
		require.Regexp(t, "^[0-9a-f]{32}$", salt)
		salts[salt] = true
		due, rest := record.CutDue(record.WithoutWriter(rec))
		require.EqualValues(t, 77, due)
		require.Equal(t, own, rest)
	}
	require.Len(t, salts, 2)
}

func TestARecordWithItsWriterKeepsItsSizeLimit(t *testing.T) {
	for _, writer := range []string{"", "ann", strings.Repeat("x", 5000)} {
		for _, size := range []int{0, 100, 16_350} {
			original := record.AppendHeader(nil, "h", strings.Repeat("v", size))
			p := record.Part{Count: 1, Records: record.AppendToBatch(nil, original)}
			p.AddWriter(writer)
			require.LessOrEqual(t, len(p.Records), record.SizeInBatch(len(original))+record.WriterBytes(writer))
			_, err := record.StoreBatch(p.Records, 1, len(original), 1)
			require.NoError(t, err)
			_, err = record.StoreBatch(p.Records, 1, len(original)-1, 1)
			require.True(t, record.IsTooLarge(err))
		}
	}
	_, err := record.Store(record.AppendHeader(nil, record.HeaderSalt, strings.Repeat("v", 2000)), 100, 1)
	require.True(t, record.IsTooLarge(err), "a client cannot hide its value in these headers")
}
