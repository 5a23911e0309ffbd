package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

var logSuite = suite{
	name: "log", about: "the local log beside other libraries, and a node's storage", rounds: 5, time: 3 * time.Second,
	scenarios: []scenario{
		{"append", appends}, {"read", warmReads}, {"cold", coldReads}, {"amplification", amplification}, {"allocations", allocations},
		{"open", openTime}, {"topics", topicIndex}, {"catchup", catchUp}, {"memory", nodeMemory},
	},
}

const (
	perEntry   = 64 // records in an entry of a log that is read by offset
	fetchBytes = 1 << 20
)

// appends measures durable appends. All stores share the time of a round in short turns, because a disk's speed
// changes quickly.
func appends(ctx context.Context, b *bench) {
	const turn = 100 * time.Millisecond
	var rows []row
	for _, c := range []struct{ n, size int }{{1, small}, {64, small}, {64, large}} {
		records := newRecords(c.n, c.size)
		rows = append(rows, b.repeat(ctx, fmt.Sprintf("%d of %d B a call", c.n, c.size), func() (fs figures) {
			stores := append(b.openStores(), b.openRaw(b.tempDir(b.dir)))
			count := make([]float64, len(stores))
			took := make([]float64, len(stores))
			for begun := time.Now(); time.Since(begun) < b.time; {
				for i, s := range stores {
					r := must(closedLoop(ctx, 1, turn, func(context.Context, int) error { return s.append(records) }))
					count[i] += float64(r.records * c.n)
					took[i] += r.elapsed.Seconds()
				}
			}
			last := len(stores) - 1
			raw := count[last] / took[last]
			for i, s := range stores[:last] {
				fs = append(fs, figures{{s.name, count[i] / took[i] / raw}}...)
			}
			return append(fs, figures{{"raw file, records/s", raw}}...)
		}))
	}
	printTable("rate ÷ raw file", rows...)
}

// warmReads reads 256 MiB from the page cache: by entry, as all stores can, and by offset, as consumers do.
func warmReads(ctx context.Context, b *bench) {
	records := newRecords(256, large)
	batches := b.scaled(1024)
	n := batches * len(records)
	var contenders []contender
	add := func(name string, read func() int) {
		contenders = append(contenders, contender{name: name, measure: func(time.Duration) figures { return figures{{"records/s", rate(read)}} }})
	}
	for _, s := range b.openStores() {
		for range batches {
			check(s.append(records))
		}
		add(s.name+", by entry", func() int {
			for i := range uint64(n) {
				check(s.read(i + 1))
			}
			return n
		})
	}
	l := b.filledLog(b.tempDir(b.dir), n*large)
	add("commitlog, by offset", func() int { return fetchAll(l) })
	printTable("1 KiB from the page cache", b.interleave(ctx, contenders)...)
}

// coldReads compares fetches from the disk with plain reads of the same files.
func coldReads(ctx context.Context, b *bench) {
	dir := b.tempDir(b.dir)
	l := b.filledLog(dir, b.scaled(1<<30))
	buf := make([]byte, fetchBytes)
	printTable("MB/s from the disk", b.repeat(ctx, "1 MiB at a time", func() figures {
		evict(dir)
		files := rate(func() (total int) {
			for _, name := range must(filepath.Glob(filepath.Join(dir, "*.seg"))) {
				f := must(os.Open(name))
				b.cleanup(f.Close)
				for n, err := f.Read(buf); !errors.Is(err, io.EOF); n, err = f.Read(buf) {
					total += must(n, err)
				}
			}
			return total
		})
		evict(dir)
		fetches := rate(func() int { return fetchAll(l) * large })
		return figures{{"commitlog", fetches / 1e6}, {"commitlog ÷ files", fetches / files}}
	}))
}

// filledLog returns a log of about size bytes, in published records of 1 KiB. Its cache holds almost none of them.
func (b *bench) filledLog(dir string, size int) *commitlog.Log {
	const perCall = 16
	l := must(commitlog.Open(commitlog.Options{FS: vfs.OS{}, Dir: dir, CacheBytes: 1 << 20}))
	b.cleanup(l.Close)
	data := newRecords(1, perEntry*large)[0]
	for index := uint64(0); int(index)*len(data) < size; {
		var entries [perCall]commitlog.Entry
		var applied [perCall]commitlog.Applied
		for i := range entries {
			index++
			entries[i] = commitlog.Entry{Index: index, Term: 1, Data: data}
			applied[i] = commitlog.Applied{FirstOffset: (index - 1) * perEntry, Count: perEntry, Index: index, Len: uint32(len(data)), Timestamp: 1}
		}
		check(l.Append(entries[:]))
		check(l.Publish(applied[:]))
	}
	check(l.SyncOffsets())
	return l
}

// fetchAll reads a whole log by offset, and counts its records. It reuses one buffer, as a node does.
func fetchAll(l *commitlog.Log) int {
	buf := make([]byte, 2*fetchBytes)
	offset := l.Lowest()
	alloc := func(n int) []byte { return buf[:n] }
	for offset < l.Visible() {
		for _, batch := range must(l.ReadInto(offset, fetchBytes, alloc)) {
			offset += uint64(batch.Count)
		}
	}
	return int(offset - l.Lowest())
}

// amplification measures what a node writes beyond its records: frames, zeros, the offset index and checkpoints.
func amplification(ctx context.Context, b *bench) {
	var rows []row
	for _, c := range []struct{ n, size, total int }{{1, large, 128 << 20}, {16, large, 128 << 20}, {64, large, 1 << 30}, {64, small, 128 << 20}} {
		name := fmt.Sprintf("%d of %d B a batch", c.n, c.size)
		rows = append(rows, once(name, b.measure(ctx, name, func() figures {
			var disk countingFS
			r := b.leadAlone(ctx, &disk, b.tempDir(b.dir))
			disk.written.Store(0)
			total := submit(ctx, r, b.scaled(c.total/c.n/c.size), c.n, c.size, 16)
			return figures{{"more bytes per byte of records", float64(disk.written.Load())/float64(total) - 1}}
		})))
	}
	printTable("written", rows...)
}

// allocations tells the allocations of a record from those of its batch, by comparing small batches with large ones.
func allocations(ctx context.Context, b *bench) {
	r := b.leadAlone(ctx, vfs.OS{}, b.tempDir(b.dir))
	batches := b.scaled(5000)
	perBatch := func(n int) float64 {
		before := memStats().Mallocs
		submit(ctx, r, batches, n, small, 1) // one at a time, so that each batch is an entry
		return float64(memStats().Mallocs-before) / float64(batches)
	}
	few := perBatch(64)
	many := perBatch(512)
	before := memStats().Mallocs
	fetched := fetchAll(r.Log())
	after := memStats().Mallocs
	printTable("allocations",
		once("append", figures{{"a record", (many - few) / (512 - 64)}, {"a batch of 64", few}}),
		once("fetch", figures{{"a record", float64(after-before) / float64(fetched)}}))
}

func memStats() (m runtime.MemStats) {
	runtime.ReadMemStats(&m)
	return m
}

// openTime measures how long a node takes to open a small log and a large one. Opening reads the entries after the last
// checkpoint, so both logs end equally far after theirs.
func openTime(ctx context.Context, b *bench) {
	big := min(int64(float64(b.big)*b.scale), int64(must(vfs.OS{}.Free(b.dir)))/2)
	var rows []row
	for _, checkpoints := range []int64{1, big / replica.CheckpointBytes} {
		dir := b.tempDir(b.dir)
		size := checkpoints*replica.CheckpointBytes + 36<<20
		batches := int(size) / len(framed(perEntry, large))
		check(b.scope("fill", func() { submit(ctx, b.leadAlone(ctx, vfs.OS{}, dir), batches, perEntry, large, 16) }))
		rows = append(rows, b.repeat(ctx, fmt.Sprint(size>>20, " MiB"), func() figures {
			evict(dir)
			return figures{{"ms", ms(timed(func() { b.openReplica(vfs.OS{}, dir) }))}}
		}))
	}
	printTable("opening from a cold cache", rows...)
}
