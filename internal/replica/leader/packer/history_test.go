package packer

import (
	"io/fs"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

type idleNode struct{ Node }

func (idleNode) Disk() Disk       { return Disk{Space: Space{1 << 40, 1 << 40}} }
func (idleNode) HasChanged() bool { return false }

// listedFS has files of one byte.
type listedFS struct {
	nullFS
	names []string
}

func (f listedFS) List(string) ([]string, error) { return f.names, nil }
func (listedFS) Stat(string) (vfs.Info, error)   { return vfs.Info{Size: 1}, nil }
func (listedFS) Open(string) (vfs.File, error)   { return nil, fs.ErrNotExist }

// BenchmarkHistory measures the periodic work of a node that has evicted 100 TiB.
func BenchmarkHistory(b *testing.B) {
	c, disk := catalog.New(nil), listedFS{}
	v := c.View()
	file := func(size int64) manifest.File {
		v.Last.Counter++
		return manifest.File{Number: v.Last, Hash: strings.Repeat("x", 32), Size: size, IsIndex: size == 1}
	}
	for i := range record.Position(100 << 10) {
		run := manifest.Run{From: i, To: i + 1, Index: file(1)}
		for range runPacks {
			run.Packs = append(run.Packs, file(maxPackBytes))
		}
		v.Runs, disk.names = append(v.Runs, run), append(disk.names, pack.Name(run.Index))
	}
	v.Bucket.Uploaded = v.Last
	slices.Sort(disk.names)
	var err error
	c.Packs, err = pack.Open(disk, "")
	require.NoError(b, err)
	p := New(Config{Node: idleNode{}, Catalog: c, Bucket: bucket.Config{Store: buckettest.New(""), LocalBytes: 1}})
	require.NoError(b, c.Packs.UseBucket(p.Bucket, func() manifest.Number { return v.Last }))
	var memory runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&memory)
	for name, work := range map[string]func(){
		"keeper":  func() { _, _ = newKeeper(p).removeObsolete(0); c.Packs.Missing(v.Runs) },
		"evictor": func() { (&evictor{Packer: p}).planPlacement() },
		"report":  func() { p.reportBucket(v); c.Packs.Missing(v.Runs) },
		"status":  func() { p.Status() },
		"names":   func() { v.Runs.Names(manifest.File{Size: 2}) },
		"swap":    func() { m := v.Manifest; m.Apply(&manifest.Swap{Last: manifest.Number{Term: 1}}, 1, 0) },
		"encode": func() {
			var buf []byte
			for i := range v.Runs {
				buf = row.Append(buf[:0], &v.Runs[i], (*manifest.Run).Fields)
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			defer testutil.ReportCPU(b)()
			for b.Loop() {
				work()
			}
			b.ReportMetric(float64(memory.HeapAlloc>>20), "heap-MiB")
		})
	}
}
