package call

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// requireSameTopic requires that textField finds in an encoded request the topic that a decoder finds.
func requireSameTopic(t *testing.T, encoded []byte) {
	got, _ := textField(logv1.Topics_Consume_FullMethodName, &Frame{In: encoded}, "topic")
	var req logv1.TopicConsumeRequest
	if proto.Unmarshal(encoded, &req) == nil && len(req.GetTopic()) <= record.MaxStoredName {
		require.Equal(t, req.GetTopic(), got, "%x", encoded)
	}
	require.LessOrEqual(t, len(got), record.MaxStoredName)
}

func encodedRead(topic string) []byte {
	encoded, _ := proto.Marshal(&logv1.TopicConsumeRequest{Topic: topic, Offset: 7, Cursor: "billing"})
	return encoded
}

func FuzzTextField(f *testing.F) {
	f.Add(append(encodedRead("first"), encodedRead("last")...))
	f.Add(encodedRead(strings.Repeat("x", 1000)))
	f.Fuzz(requireSameTopic)
}

func TestTheTopicOfARefusedRequestIsFoundWithoutDecodingIt(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		encoded := append(encodedRead("first"), encodedRead("last")...)
		encoded[random.IntN(len(encoded))] = byte(random.Uint32())
		requireSameTopic(t, encoded[:random.IntN(len(encoded)+1)])
	}
}
