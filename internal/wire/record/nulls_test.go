package record_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// The seeds have every combination of a key, a value, their flags and a header.
func FuzzMakeTombstones(f *testing.F) {
	for bits := range 32 {
		rec, err := proto.Marshal(&logv1.Record{
			Key: make([]byte, bits&1*200), Value: make([]byte, bits&2), EmptyKey: bits&4 != 0, NullValue: bits&8 != 0,
			Headers: []*logv1.Header{{Key: "h", NullValue: true}}[:bits>>4],
		})
		require.NoError(f, err)
		f.Add(rec)
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		stored, err := record.Store(in, record.MaxBytes, 7)
		if err != nil {
			return
		}
		rec, _, _ := record.Cut(stored)
		var given, got logv1.Record
		require.NoError(t, proto.Unmarshal(rec, &given))
		deletes := len(given.Key) > 0 && len(given.Value) == 0 && given.NullValue
		require.Equal(t, record.Nulls{HasNullKey: len(given.Key) == 0 && !given.EmptyKey, HasDeletion: deletes}, record.NullsIn(stored))

		p := record.Part{Count: 2, Records: append([]byte{0}, stored...)} // behind an empty record
		p.MakeTombstones()
		require.Equal(t, deletes, p.NeedsKeys())
		require.False(t, record.NullsIn(p.Records).HasDeletion)
		if !deletes {
			require.True(t, bytes.Equal(stored, p.Records[1:]))
			return
		}
		tombstone, _, _ := record.Cut(p.Records[1:])
		want := &logv1.Record{Key: given.Key, Timestamp: given.Timestamp, Headers: given.Headers, Tombstone: true}
		require.NoError(t, proto.Unmarshal(tombstone, &got))
		require.True(t, proto.Equal(want, &got), "%v", &got)

		want.Headers = nil
		require.NoError(t, proto.Unmarshal(record.KeyedPlaceholder(tombstone), &got))
		require.True(t, proto.Equal(want, &got), "an erasure removes only the headers: %v", &got)
	})
}

func TestATombstoneWithoutHeadersHasOneForm(t *testing.T) {
	stored, err := record.Store([]byte("\x2a\x01k"), record.MaxBytes, 7)
	require.NoError(t, err)
	want := record.Tombstone([]byte("k"), 7)
	require.Equal(t, want, record.AppendTombstone(nil, stored[1:]))
	require.Equal(t, want, record.KeyedPlaceholder(want))
}
