package catalog_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	benchBatches, benchRecordsInBatch, benchRecordBytes = 64_000, 10, 100
	benchPageBytes                                      = 1 << 20
)

func liveHeap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkReader reads 64 MB of a topic in pages of 1 MiB. "offsets" is Records.ReadFrom, for comparison with one partition.
// held-MiB is the most that the heap has grown between two pages, with the page and the node's full caches.
func BenchmarkReader(b *testing.B) {
	for _, partitions := range []uint32{1, 8, 1000} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			s := openStore(b, record.TopicConfig{Partitions: partitions})
			s.spread(benchBatches, benchRecordsInBatch, benchRecordBytes)
			for _, place := range places {
				place.move(s)
				if partitions == 1 {
					b.Run(place.name+"/offsets", func(b *testing.B) { benchOffsets(b, s) })
				}
				b.Run(place.name+"/forward", func(b *testing.B) { benchReader(b, s, whole(false), false) })
				b.Run(place.name+"/resumed", func(b *testing.B) { benchReader(b, s, whole(false), true) })
				b.Run(place.name+"/backward", func(b *testing.B) { benchReader(b, s, whole(true), false) })
			}
		})
	}
}

func benchReader(b *testing.B, s *store, q catalog.Query, isResumed bool) {
	b.SetBytes(benchBatches * benchRecordsInBatch * benchRecordBytes)
	for b.Loop() {
		s.readAll(q, benchPageBytes, isResumed, func(*catalog.Reader) {})
	}
	// The caches are full by now, so what the heap gains is the reader and its page.
	before, most, pages := liveHeap(), 0.0, 0
	s.readAll(q, benchPageBytes, isResumed, func(*catalog.Reader) {
		pages++
		if pages%16 == 1 {
			most = max(most, liveHeap()-before)
		}
	})
	b.ReportMetric(most/(1<<20), "held-MiB")
}

func benchOffsets(b *testing.B, s *store) {
	b.SetBytes(benchBatches * benchRecordsInBatch * benchRecordBytes)
	memory := make([]byte, 0, 3*benchPageBytes)
	for b.Loop() {
		for t, at := s.partition(0), record.Offset(0); at < t.Next; t = s.partition(0) {
			batches, err := s.Records.ReadFrom(t, at, benchPageBytes, func(n int) []byte { return memory[:n] })
			require.NoError(b, err)
			at = batches[len(batches)-1].Next()
		}
	}
}

// BenchmarkKeyScan searches a topic without keys for a key that it lacks, from the newest record to the oldest.
func BenchmarkKeyScan(b *testing.B) {
	for _, partitions := range []uint32{1, 8, 1000} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			s := openStore(b, record.TopicConfig{Partitions: partitions})
			s.spread(benchBatches, benchRecordsInBatch, benchRecordBytes)
			scan := s.Keys.ReadOrScanKeyOfAll
			if partitions == 1 {
				scan = s.Keys.ReadOrScanKey
			}
			for _, place := range places[:2] {
				place.move(s)
				b.Run(place.name, func(b *testing.B) {
					b.SetBytes(benchBatches * benchRecordsInBatch * benchRecordBytes)
					for b.Loop() {
						for q, isDone := (catalog.KeyQuery{Key: []byte("absent"), OnlyNewest: true}), false; !isDone; {
							page, err := scan(s.partition(0).ID, q)
							require.NoError(b, err)
							q.ScanBefore = page.ScanBefore
							isDone = page.ScanBefore == 0
						}
					}
				})
			}
		})
	}
}
