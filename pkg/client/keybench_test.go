package client_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// BenchmarkConcurrentGets reads random keys through the proxy, with 64 calls in flight. Its CPU time covers client, proxy and node.
func BenchmarkConcurrentGets(b *testing.B) {
	const count, batch = 32_000, 20
	w := startKeyWorld(b)
	topic := w.indexed("t")
	for first := 0; first < count; first += batch {
		records := make([]*logv1.Record, batch)
		for i := range records {
			records[i] = &logv1.Record{Key: fmt.Append(nil, first+i), Value: fmt.Appendf(nil, "%0100d", rand.Int())}
		}
		w.ok(w.proxied.AppendKeys(b.Context(), "", topic.Key("").Part(records...)))
	}
	for _, place := range []string{"log", "packs"} {
		b.Run(place, func(b *testing.B) {
			b.ReportAllocs()
			b.SetParallelism(64 / runtime.GOMAXPROCS(0))
			defer testutil.ReportCPU(b)()
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := topic.Key(strconv.Itoa(rand.IntN(count))).Get(b.Context()); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
		w.compact(topic)
	}
}
