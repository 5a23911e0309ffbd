package record_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// A message of ProduceBatchStream means the same as the only part of a ProduceBatch.
func FuzzTopicRecords(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		m := &logv1.TopicRecords{Topic: "t"}
		for range rng.IntN(5) {
			m.Records = append(m.Records, &logv1.Record{Value: make([]byte, rng.IntN(220))})
		}
		seed := marshal(f, m)
		seed[rng.IntN(len(seed))] ^= byte(rng.IntN(2))
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		want, wantErr := record.ParseProduceBatch(protowire.AppendBytes([]byte{0x0a}, message), 200)
		buf := make([]byte, len(message))
		got, err := record.ParseTopicRecords(buf, message, 200)
		require.Equal(t, wantErr == nil, err == nil, "%v, %v", wantErr, err)
		require.Equal(t, record.IsTooLarge(wantErr), record.IsTooLarge(err))
		if err == nil {
			require.Equal(t, want[0], got)
			require.Same(t, &buf[0], &got.Records[0])
		}
	})
}
