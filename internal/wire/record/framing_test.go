package record_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func FuzzRecordFraming(f *testing.F) {
	f.Add([]byte{1, 'a', 0}, uint32(2))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1}, uint32(1))
	f.Fuzz(func(t *testing.T, b []byte, count uint32) {
		if record.CheckBatch(b, count) != nil {
			return
		}
		rest, n := b, uint32(0)
		for len(rest) > 0 {
			l, w := binary.Uvarint(rest)
			rest = rest[w+int(l):]
			n++
		}
		require.Equal(t, count, n)
		for i := range min(count, 5) {
			head, tail := record.Slice(b, 0, uint64(i)), record.Slice(b, uint64(i), uint64(count))
			require.Equal(t, b, append(bytes.Clone(head), tail...))
		}
	})
}

func TestShortBytesAgreesWithProtowire(t *testing.T) {
	b := make([]byte, 1<<16)
	for prefix := range 1 << 16 {
		binary.LittleEndian.PutUint16(b[1:], uint16(prefix))
		want, n := protowire.ConsumeBytes(b[1:])
		for _, size := range []int{n, 1 + n, len(b)} {
			var bounds [2]int
			if size > max(n, 2) && n-len(want) <= 2 {
				bounds = [2]int{1 + n - len(want), 1 + n}
			}
			if start, end := record.ShortBytes(b[:size], 1); bounds != [2]int{start, end} {
				t.Fatalf("%x in %d bytes: got %d and %d, want %d", b[1:3], size, start, end, bounds)
			}
		}
	}
}

func TestMalformedRecordsAreRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		records []byte
		count   uint32
		field   string
	}{
		"none":             {nil, 0, "count"},
		"fewer than count": {records("a"), 2, "records"},
		"more than count":  {records("a", "b"), 1, "records"},
		"length too large": {[]byte{5, 'a'}, 1, "records"},
		"length cut":       {[]byte{0x80}, 1, "records"},
		"length overflows": {bytes.Repeat([]byte{0xff}, 11), 1, "records"},
	} {
		t.Run(name, func(t *testing.T) {
			var invalid *record.InvalidError
			require.ErrorAs(t, record.CheckBatch(tc.records, tc.count), &invalid)
			require.Equal(t, tc.field, invalid.Field)
		})
	}
	require.NoError(t, record.CheckBatch(records("", "x"), 2))
}

var records = testutil.Batch[string]
