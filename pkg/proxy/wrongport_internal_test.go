package proxy

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
)

func TestAKafkaClientIsRecognisedByItsFirstRequest(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(testutil.Seed(t, "SEED", 1), 0))
	for range 1000 {
		key := []kmsg.Key{kmsg.ApiVersions, kmsg.Metadata, kmsg.SASLHandshake}[random.IntN(3)]
		req := key.Request()
		req.SetVersion(int16(random.IntN(int(req.MaxVersion()) + 1)))
		id := strings.Repeat("x", random.IntN(300))
		formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(id))
		if id == "" {
			formatter = kmsg.NewRequestFormatter()
		}
		frame := formatter.AppendRequest(nil, req, random.Int32())
		require.True(t, isKafkaSize(frame[:kafkaSizeBytes]))

		arrived := kafkaHeaderBytes + random.IntN(len(frame)-kafkaHeaderBytes+1)
		got, isKafka := kafkaClientID(frame[:arrived])
		require.True(t, isKafka, "%q", frame)
		require.Equal(t, id[:min(len(id), arrived-kafkaHeaderBytes)], got)
	}
	postgres := "\x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00"
	_, isKafka := kafkaClientID([]byte(postgres))
	require.False(t, isKafka)
}

func FuzzKafkaClientID(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x0e\x00\x12\x00\x00\x00\x00\x00\x01\x00\x04shop"))
	f.Add([]byte(preface))
	f.Fuzz(func(t *testing.T, prefix []byte) {
		id, isKafka := kafkaClientID(prefix)
		require.Contains(t, string(prefix), id)
		if isKafka {
			require.Zero(t, prefix[0], "no client of HTTP, gRPC or TLS begins with a zero")
		}
	})
}
