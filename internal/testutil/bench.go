package testutil

import (
	"sync"
	"sync/atomic"
	"testing"
)

// BenchmarkCalls measures b.N calls, spread over the given number of goroutines, after one call to warm up.
func BenchmarkCalls(b *testing.B, goroutines int, call func() error) {
	if err := call(); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	var left atomic.Int64
	left.Store(int64(b.N))
	b.ResetTimer()
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if err := call(); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
