package replica_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// BenchmarkPacking measures 16 flushes of JSON records and their merge, from the plan to the swap. The CPU time is that of all
// nodes. Run it with -benchtime 1x, and once for each value of -cpu: Go ignores a list for a single iteration.
func BenchmarkPacking(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		for _, topics := range []int{1, 100_000} {
			b.Run(fmt.Sprintf("nodes=%d/topics=%d", nodes, topics), func(b *testing.B) {
				var flushes, merges packingCost
				var bytes int
				for range b.N {
					bytes += flushAndMerge(b, nodes, topics, &flushes, &merges)
				}
				b.ReportMetric(0, "ns/op")
				flushes.report(b, "flush", bytes)
				merges.report(b, "merge", bytes)
			})
		}
	}
}

func flushAndMerge(b *testing.B, nodes, topics int, flushes, merges *packingCost) (bytes int) {
	const runs, batches, batchRecords = 16, 128, 64
	c := boot(b, nodes, func(cfg *replica.Config) {
		cfg.FS, cfg.Dir, cfg.SegmentBytes = vfs.OS{}, b.TempDir(), 0
		cfg.Heartbeat = 3 * time.Second
		cfg.CacheBytes = 1 << 20 // a backlog is not in the cache
		cfg.TopicLimits.Max = 200_000
	})
	defer c.close()
	l := c.leader().r
	random := rand.New(rand.NewPCG(1, 1))
	parts := min(topics, batchRecords)
	for i := range runs * batches {
		batch := replica.Batch{Count: batchRecords, Timestamp: time.Now().UnixNano()}
		for j := range parts {
			part := record.Part{Topic: fmt.Sprintf("t%06d", (i*parts+j)%topics), Count: uint32(batchRecords / parts)}
			for range part.Count {
				part.Records = record.AppendToBatch(part.Records, orderRecord(random))
			}
			bytes += len(part.Records)
			batch.Parts = append(batch.Parts, part)
		}
		pending, err := l.Submit(batch)
		require.NoError(b, err)
		result, err := pending.Wait(b.Context())
		require.NoError(b, err)
		require.NoError(b, result.Parts[0].Err)
		if i+1 == runs*batches {
			time.Sleep(2 * time.Second) // the merge would wait for the end of the burst
		}
		if (i+1)%batches == 0 {
			c.awaitNext(uint64(result.Position))
			l.Packer().FlushTo(result.Position)
			flushes.await(b, l, func(v *catalog.View) bool { return v.Packed >= result.Position })
		}
	}
	merges.await(b, l, func(v *catalog.View) bool { return len(v.Runs) < runs })
	return bytes
}

// orderRecord returns a record with about 1 KiB of JSON.
func orderRecord(random *rand.Rand) []byte {
	value := fmt.Appendf(nil, `{"order":"%016x","items":[`, random.Uint64())
	for len(value) < 980 {
		value = fmt.Appendf(value, `{"sku":"%08x","quantity":%d,"cents":%d,"state":"reserved"},`, random.Uint32(), random.IntN(9), random.IntN(99999))
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), append(value, "{}]}"...))
}

type packingCost struct{ cpu, elapsed time.Duration }

// await adds the cost of waiting for a view.
func (c *packingCost) await(b *testing.B, r *replica.Replica, isDone func(*catalog.View) bool) {
	cpu := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	began, before := time.Now(), cpu()
	for !isDone(r.Topics().View()) {
		require.Less(b, time.Since(began), 3*time.Minute)
		time.Sleep(2 * time.Millisecond)
	}
	c.cpu += cpu() - before
	c.elapsed += time.Since(began)
}

func (c *packingCost) report(b *testing.B, task string, bytes int) {
	mib := float64(bytes) / (1 << 20)
	b.ReportMetric(c.cpu.Seconds()*1000/mib, task+"-cpu-ms/MiB")
	b.ReportMetric(mib/c.elapsed.Seconds(), task+"-MiB/s")
}
