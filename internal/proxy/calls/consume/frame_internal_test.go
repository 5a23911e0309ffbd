package consume

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

func fetchedSample(t testing.TB) []byte {
	message, err := proto.Marshal(&nodev1.FetchResponse{Visible: 9, Batches: []*nodev1.Batch{
		{Count: 1, Records: []byte{0}}, {FirstOffset: 1, Count: 2}, {FirstOffset: 3, Count: 4, Compressed: []byte("frame"), EndPosition: 300},
	}})
	require.NoError(t, err)
	return message
}

// checkEachFetched compares eachFetched with protobuf, wherever both accept a message.
func checkEachFetched(t *testing.T, message []byte) {
	var frames []fetchedFrame
	err := eachFetched(message, func(_ record.Batch, f fetchedFrame) error {
		frames = append(frames, f)
		return nil
	})
	require.Equal(t, record.EachBatch(message, func(record.Batch) error { return nil }), err)
	var want nodev1.FetchResponse
	if err != nil || proto.Unmarshal(message, &want) != nil {
		return
	}
	require.Len(t, frames, len(want.Batches))
	for i, b := range want.Batches {
		if len(b.Records) == 0 {
			require.Equal(t, string(b.Compressed), string(frames[i].encoded))
			require.EqualValues(t, b.EndPosition, frames[i].endPosition)
		}
	}
}

func TestFetchedFramesAgreeWithProtobuf(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		message := fetchedSample(t)
		checkEachFetched(t, message)
		checkEachFetched(t, message[:random.IntN(len(message))])
		message[random.IntN(len(message))] = byte(random.IntN(256))
		checkEachFetched(t, message)
	}
}

func FuzzEachFetched(f *testing.F) {
	f.Add(fetchedSample(f))
	f.Fuzz(checkEachFetched)
}
