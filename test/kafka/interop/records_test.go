package interop_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// firstTime is in the past, so that no append time can pass for a record's own.
const firstTime = 1_700_000_000_123

// samples returns every combination of null, empty and other bytes, with times that are out of order.
func samples() []line.Record {
	var records []line.Record
	for _, key := range [][]byte{nil, {}, []byte("k\x00\xff")} {
		for _, value := range [][]byte{nil, {}, []byte("größe\r\n\x00\xfe")} {
			records = append(records, line.Record{Key: key, Value: value})
		}
	}
	for _, headers := range [][]line.Header{
		{{Name: "tag", Value: []byte("b")}, {Name: "tag", Value: []byte("a")}, {Name: "From", Value: []byte("Zoë")}},
		{{Name: "empty", Value: []byte{}}},
		{{Name: "null"}},
	} {
		records = append(records, line.Record{Value: []byte("with headers"), Headers: headers})
	}
	// Some clients compress only a batch that shrinks. This value also spans several blocks of snappy and lz4.
	records = append(records, line.Record{Value: bytes.Repeat([]byte("compressible "), 6000)})
	for i := range records {
		records[i].Time = firstTime + int64((i+3)*5%len(records))*1001
	}
	return records
}

// numbered returns records for the offsets from first on, with distinct values of the given size.
func numbered(first, count, size int) []line.Record {
	var records []line.Record
	for i := first; i < first+count; i++ {
		records = append(records, line.Record{Offset: int64(i), Time: firstTime + int64(i), Value: fmt.Appendf(nil, "%-*d", size, i)})
	}
	return records
}

// placed returns the records with consecutive offsets in a partition.
func placed(records []line.Record, partition, first int64) []line.Record {
	records = slices.Clone(records)
	for i := range records {
		records[i].Partition = partition
		records[i].Offset = first + int64(i)
	}
	return records
}

func lines(records []line.Record) (texts []string) {
	for _, r := range records {
		texts = append(texts, r.String())
	}
	return texts
}

// requireLines reports only the first difference, since lines can be many and long.
func requireLines(t *testing.T, want, got []string, reader string) {
	t.Helper()
	for i := range min(len(want), len(got)) {
		if want[i] != got[i] {
			t.Fatalf("line %d of %s:\n got %.200s\nwant %.200s", i, reader, got[i], want[i])
		}
	}
	require.Equal(t, len(want), len(got), "the number of records that %s has read", reader)
}
