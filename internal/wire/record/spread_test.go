package record_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestSortedRecordsMakeOnePieceForEachPartition(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		count := 2 + rng.IntN(1+rng.IntN(record.MaxPartitions-1))
		p := record.Part{Topic: "t", Key: record.Key{1}, Spread: record.Spread{Partitions: uint16(count), Keyless: uint16(rng.IntN(count))}}
		want := map[string][]byte{}
		for i := range 1 + rng.IntN(50) {
			key := fmt.Append(nil, 100+rng.IntN(20))[:rng.IntN(4)]
			rec := protowire.AppendBytes([]byte{0x0a, 1, byte(i), 0x2a}, key)
			row := record.RowName("t", record.PartitionOfKey(key, count))
			if i%2 == 0 {
				rec = append(protowire.AppendTag(rec, record.FieldEmptyKey, protowire.VarintType), 1)
			} else if len(key) == 0 {
				row = record.RowName("t", int(p.Spread.Keyless))
			}
			want[row] = record.AppendToBatch(want[row], rec)
			p.Records = record.AppendToBatch(p.Records, rec)
		}
		p.Records = p.Spread.Sort(p.Records)
		got := map[string][]byte{}
		for at, piece := range p.Pieces {
			require.Equal(t, p.Records[at:][:len(piece.Records)], piece.Records)
			require.NoError(t, record.CheckBatch(piece.Records, piece.Count))
			require.Equal(t, at > 0, piece.Joined)
			require.Equal(t, at == 0, piece.Key == p.Key)
			got[piece.Topic] = piece.Records
		}
		require.Equal(t, want, got)
	}
}

func FuzzPiecesCoverTheirPart(f *testing.F) {
	f.Add([]byte("\x03\x2a\x01a\x00\x03\x2a\x01b\x7f"), uint8(3))
	f.Fuzz(func(t *testing.T, records []byte, count uint8) {
		p := record.Part{Topic: "t", Records: records, Spread: record.Spread{Partitions: uint16(count)}}
		var joined []byte
		for at, piece := range p.Pieces {
			require.Len(t, joined, int(at))
			joined = append(joined, piece.Records...)
		}
		require.Equal(t, string(records), string(joined))
	})
}
