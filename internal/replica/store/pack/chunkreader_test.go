package pack

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

func TestABulkReadUsesItsCallersMemory(t *testing.T) {
	r := newRig(t, 1)
	for i := range 300 {
		r.write(uint64(1+i%2), 1+r.random.IntN(20), 500)
	}
	r.write(1, 3, bulkBytes)
	r.commit(r.flush(FlushBytes))
	var want []record.Batch
	for _, b := range r.log {
		if b.Topic == 1 {
			want = append(want, b.Batch)
		}
	}
	readAll := func() (reads, allocations int) {
		for rest := want; len(rest) > 0; reads++ {
			var memory []byte
			got, err := r.ReadInto(r.m.Runs, 1, rest[0].First, 2*bulkBytes, func(n int) []byte {
				allocations++
				memory = make([]byte, n)
				return memory
			})
			require.NoError(t, err)
			require.NotEmpty(t, got)
			require.Equal(t, rest[:len(got)], got)
			rest = rest[len(got):]
			clear(memory) // as its next user would
		}
		return reads, allocations
	}
	reads, allocations := readAll()
	require.Greater(t, allocations, 2)
	require.LessOrEqual(t, allocations, reads)
	require.LessOrEqual(t, r.chunks.items.Len(), 1, "only a chunk that takes two reads is cached")

	_, allocations = readAll()
	require.Zero(t, allocations, "a second reader fills the cache")
}

func TestABulkReadNoticesCorruption(t *testing.T) {
	r := newRig(t, 1)
	r.write(1, 20, 100)
	r.commit(r.flush(FlushBytes))
	f := r.m.Runs[0].Packs[0]
	require.NoError(t, r.disk.Corrupt(r.Path(f), f.Size-1, 1))
	_, err := r.ReadInto(r.m.Runs, 1, 0, bulkBytes, func(n int) []byte { return make([]byte, n) })
	require.ErrorAs(t, err, new(*commitlog.CorruptError))
}

// BenchmarkSequentialRead reads 20 MB of one topic from the page cache, in the steps of a stream.
func BenchmarkSequentialRead(b *testing.B) {
	const batches, count, size = 2000, 100, 100
	r := newRig(b, 0)
	var err error
	r.Store, err = Open(vfs.OS{}, b.TempDir())
	require.NoError(b, err)
	r.KeepOpen(1024)
	defer r.KeepOpen(0)
	for range batches {
		r.write(1, count, size)
	}
	for r.m.Packed < r.end() {
		r.commit(r.flush(FlushBytes))
	}
	r.log = nil
	memory := make([]byte, 1<<20)
	for _, buffer := range []func(int) []byte{nil, func(n int) []byte { return memory[:n] }} {
		b.Run(fmt.Sprint("own-memory=", buffer != nil), func(b *testing.B) {
			r.chunks.clear()
			b.SetBytes(batches * count * size)
			b.ReportAllocs()
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				for at := record.Offset(0); at < r.next[1]; {
					got, err := r.ReadInto(r.m.Runs, 1, at, 256<<10, buffer)
					require.NoError(b, err)
					at = got[len(got)-1].Next()
				}
			}
		})
	}
}
