package kafka_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
)

// BenchmarkProduce writes to one partition of three nodes. In one operation, each producer sends its records and awaits them.
func BenchmarkProduce(b *testing.B) {
	for _, load := range []struct {
		name                              string
		clients, producers, records, size int
		codec                             kgo.CompressionCodec
	}{
		{"one", 1, 1, 1, 100, kgo.NoCompression()},
		{"64 producers", 8, 64, 1, 100, kgo.NoCompression()},
		{"batches", 4, 4, 1000, 100, kgo.NoCompression()},
		{"stream/100", 1, 1, 100_000, 100, kgo.NoCompression()},
		{"stream/1024", 1, 1, 20_000, 1024, kgo.NoCompression()},
		{"lz4/100", 1, 1, 100_000, 100, kgo.Lz4Compression()},
		{"lz4/1024", 1, 1, 20_000, 1024, kgo.Lz4Compression()},
	} {
		b.Run(load.name, func(b *testing.B) {
			c := start(b)
			c.createTopic("orders", 1)
			values := jsonValues(load.records, load.size)
			var linger time.Duration
			if load.records > 1 {
				linger = 5 * time.Millisecond
			}
			clients := make([]*kgo.Client, load.clients)
			for i := range clients {
				clients[i] = newClient(b, c.broker, kgo.ProducerLinger(linger), kgo.ProducerBatchCompression(load.codec))
				produceValues(b, clients[i], values[:1])
			}
			b.SetBytes(int64(load.producers * load.records * load.size))
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				var producers sync.WaitGroup
				for i := range load.producers {
					producers.Go(func() { produceValues(b, clients[i%len(clients)], values) })
				}
				producers.Wait()
			}
		})
	}
}

// jsonValues returns values that compress about as well as real ones.
func jsonValues(count, size int) [][]byte {
	random := rand.New(rand.NewPCG(1, 2))
	values := make([][]byte, count)
	for i := range values {
		for len(values[i]) < size {
			values[i] = fmt.Appendf(values[i], `{"sku":"A-%05d","price":%.2f,"currency":"EUR"},`, random.IntN(1e5), 200*random.Float64())
		}
		values[i] = values[i][:size]
	}
	return values
}

func produceValues(b *testing.B, client *kgo.Client, values [][]byte) {
	records := make([]*kgo.Record, len(values))
	for i, value := range values {
		records[i] = &kgo.Record{Topic: "orders", Value: value}
	}
	assert.NoError(b, client.ProduceSync(b.Context(), records...).FirstErr())
}
