package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAStartFromListOffsetsStaysReadable(t *testing.T) {
	t.Parallel()
	for name, timestamp := range map[string]int64{"the earliest": -2, "a time": 0} {
		t.Run(name, func(t *testing.T) {
			r := startKafkaReads(t, func(*replica.Config) {})
			require.NoError(t, r.real.CreateTopic(r.ctx, "orders", record.TopicConfig{RetainSize: 2500}, 0))
			value := strings.Repeat("x", 1000)
			r.fill("orders", value)
			require.Zero(t, r.search(timestamp)[0])
			for range 9 {
				r.fill("orders", value)
			}
			for r.search(timestamp)[0] != 8 { // later clients are told where the size puts the start
				time.Sleep(10 * time.Millisecond)
				require.NoError(t, r.ctx.Err())
			}
			got := r.fetch(0, 0, "orders").ok(t)
			require.Nil(t, got.Partitions[0].Error)
			require.EqualValues(t, 10, got.Partitions[0].AfterRecords)

			call(r.orders.Erase(r.ctx, 0)).ok(t)
			require.Equal(t, 9, strings.Count(string(r.fetch(0, 0, "orders").ok(t).Records), value))
			call(r.orders.Trim(r.ctx, 9)).ok(t)
			require.EqualValues(t, kerr.OffsetOutOfRange.Code, r.fetch(0, 8, "orders").ok(t).Partitions[0].Error.GetCode())
			require.EqualValues(t, 9, r.search(timestamp)[0])
		})
	}
}
