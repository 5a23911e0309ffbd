package kafka

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/testutil"
)

func randomBytes(rng *rand.Rand, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

// randomPartitionResult also returns the same result as kmsg has it.
func randomPartitionResult(rng *rand.Rand, asked *kmsg.FetchRequest) (partitionResult, kmsg.FetchResponseTopicPartition) {
	want := kmsg.NewFetchResponseTopicPartition()
	want.Partition = rng.Int32()
	want.HighWatermark = -1
	want.RecordBatches = []byte{}
	if rng.IntN(4) == 0 {
		want.ErrorCode = int16(1 + rng.IntN(100))
		return failedPartition(want.ErrorCode), want
	}
	want.HighWatermark = rng.Int64()
	want.LastStableOffset = want.HighWatermark
	want.LogStartOffset = rng.Int64()
	want.RecordBatches = randomBytes(rng, rng.IntN(2)*rng.IntN(400))
	if asked.IsolationLevel != 0 {
		want.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	pieces := slices.Collect(slices.Chunk(want.RecordBatches, 1+rng.IntN(200)))
	return partitionResult{next: want.HighWatermark, lowest: want.LogStartOffset, records: pieces}, want
}

func TestAFetchResponseHasTheBytesOfKmsg(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 5))
	served := (&Server{apis: servedAPIs()}).apiOf(kmsg.Fetch)
	for version := served.min; version <= served.max; version++ {
		for range 50 {
			asked := &kmsg.FetchRequest{IsolationLevel: int8(rng.IntN(2))}
			want := &kmsg.FetchResponse{Version: version}
			var results []partitionResult
			for range rng.IntN(4) {
				topic := kmsg.FetchRequestTopic{Topic: strings.Repeat("t", rng.IntN(250)), TopicID: [16]byte(randomBytes(rng, 16))}
				wantedTopic := kmsg.FetchResponseTopic{Topic: topic.Topic, TopicID: topic.TopicID}
				for range rng.IntN(4) {
					result, wanted := randomPartitionResult(rng, asked)
					results = append(results, result)
					topic.Partitions = append(topic.Partitions, kmsg.FetchRequestTopicPartition{Partition: wanted.Partition})
					wantedTopic.Partitions = append(wantedTopic.Partitions, wanted)
				}
				asked.Topics = append(asked.Topics, topic)
				want.Topics = append(want.Topics, wantedTopic)
			}
			got := encodeFetch(asked, version, results)
			require.Equal(t, want.AppendTo(nil), got.AppendTo(nil), "version %d", version)
			require.False(t, slices.ContainsFunc(got.pieces, func(piece []byte) bool { return len(piece) == 0 }))
		}
	}
}

func TestPiecesAreKeptAndCountedUntilTheLastStep(t *testing.T) {
	const size = 2*stallStepBytes + 1000
	for name, clientReads := range map[string]bool{"the client reads": true, "the client leaves": false} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				client, server := net.Pipe()
				budget := membudget.New(64<<20, nil)
				reserved := func() int {
					synctest.Wait()
					return budget.Usage(membudget.Streams).Reserved
				}
				r := &request{conn: &conn{secure: server}, api: &api{key: kmsg.Fetch}, correlation: 7, memory: budget.For("").Reserve(membudget.Streams)}
				r.conn.writes = newWatchdog(r.conn, 0)
				records := randomBytes(rand.New(rand.NewPCG(6, 6)), size)
				want := slices.Concat([]byte{0, 0x08, 0x03, 0xec, 0, 0, 0, 7}, records)
				freed := 0
				resp := &encoded{pieces: slices.Collect(slices.Chunk(records, 16_000)), memory: size, free: func() {
					freed++
					clear(records) // as the next user of a pooled buffer would
				}}
				written := make(chan error)
				go func() { written <- r.write(resp) }()
				require.Equal(t, fetchMemory(size), reserved())
				if clientReads {
					var got bytes.Buffer
					_, err := io.CopyN(&got, client, 2*stallStepBytes)
					require.NoError(t, err)
					require.Equal(t, stallStepBytes, reserved())
					_, err = io.CopyN(&got, client, int64(len(want)-got.Len()))
					require.NoError(t, err)
					require.True(t, bytes.Equal(want, got.Bytes()))
				}
				require.NoError(t, client.Close())
				require.Equal(t, clientReads, <-written == nil)
				require.Equal(t, 1, freed)
			})
		})
	}
}
