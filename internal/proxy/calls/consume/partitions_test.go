package consume

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// partitionsMessage returns a node's response in which each partition has the given records.
func partitionsMessage(t testing.TB, records ...[]byte) []byte {
	resp := &nodev1.FetchPartitionsResponse{Changes: 7}
	for _, b := range records {
		resp.Partitions = append(resp.Partitions, &nodev1.FetchPartitionsResponse_Partition{Size: uint32(len(b))})
	}
	message := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), slices.Concat(records...))
	message, err := proto.MarshalOptions{}.MarshalAppend(message, resp)
	require.NoError(t, err)
	return message
}

// decodeScattered decodes a message that has arrived in buffers of a size.
func decodeScattered(message []byte, size, partitions int) (*ScatteredPartitions, error) {
	got := new(ScatteredPartitions)
	for piece := range slices.Chunk(message, size) {
		got.message = append(got.message, mem.SliceBuffer(piece), mem.SliceBuffer(nil))
	}
	return got, got.decode(partitions)
}

func TestEachPartitionGetsItsPiecesOfAMessage(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		records := make([][]byte, 1+rng.IntN(5))
		for i := range records {
			for range rng.IntN(2) * rng.IntN(200) {
				records[i] = append(records[i], byte(rng.Uint32()))
			}
		}
		message := partitionsMessage(t, records...)
		size := 1 + rng.IntN(1<<rng.IntN(10))
		got, err := decodeScattered(message, size, len(records))
		require.NoError(t, err)
		require.EqualValues(t, 7, got.Summary.GetChanges())
		require.Equal(t, len(slices.Concat(records...)), got.Size)
		require.Equal(t, len(message), got.Memory())
		for i, want := range records {
			require.True(t, bytes.Equal(want, slices.Concat(got.Records[i]...)))
		}

		_, err = decodeScattered(message, size, len(records)+1)
		require.ErrorIs(t, err, record.ErrMalformedFetch)
		_, err = decodeScattered(message[:rng.IntN(got.Size+2)], size, len(records))
		require.ErrorIs(t, err, record.ErrMalformedFetch)
	}
}

func FuzzScatteredPartitions(f *testing.F) {
	f.Add(partitionsMessage(f, []byte("one"), []byte("two")), uint8(2))
	f.Add(partitionsMessage(f, nil, nil), uint8(0))
	f.Fuzz(func(t *testing.T, message []byte, size uint8) {
		got, err := decodeScattered(message, 1+int(size), 2)
		if err != nil {
			return
		}
		for i, p := range got.Summary.GetPartitions() {
			require.Len(t, slices.Concat(got.Records[i]...), int(p.GetSize()))
		}
		records, _ := protowire.ConsumeBytes(message[protowire.SizeTag(1):])
		if message[0] == 0x0a { // a tag can also be written with needless bytes
			require.True(t, bytes.Equal(records, slices.Concat(slices.Concat(got.Records...)...)))
		}
	})
}
