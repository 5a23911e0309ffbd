package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Each batch has one record, which is the most work for the index.
const (
	topicEntries    = 1998 // the newest offset file, which is in memory, is nearly full
	topicBatches    = 1000 // in an entry
	topicBatchBytes = 200
)

// topicIndex measures the offset index of a log without topics, and of logs whose topics are interleaved at random.
func topicIndex(ctx context.Context, b *bench) {
	var rows []row
	for _, n := range []int{0, 1, b.scaled(1000), b.scaled(10_000)} {
		check(b.scope("log", func() {
			t := topicLog{dir: b.tempDir(b.dir), heads: make([]commitlog.Chain, max(n, 1)), random: rand.New(rand.NewPCG(1, 1)), buf: make([]byte, 3*fetchBytes)}
			for i := range n {
				t.heads[i].Topic = uint64(i + 1)
			}
			b.cleanup(t.close)
			writes := t.fill(b.scaled(topicEntries))
			rows = append(rows, b.repeat(ctx, fmt.Sprint(n), func() figures { return slices.Concat(writes, t.measureReads(b.scaled(20_000))) }))
		}))
	}
	printTable("topics", rows...)
}

// topicLog is a log with the heads of its topics. A log without topics has one head, of topic 0.
type topicLog struct {
	dir    string
	log    *commitlog.Log
	last   uint64 // index of the last entry
	heads  []commitlog.Chain
	random *rand.Rand
	buf    []byte
}

// fill writes the log, and returns the times per batch. Appending includes publishing.
func (t *topicLog) fill(entries int) figures {
	t.open()
	data := newRecords(1, topicBatches*topicBatchBytes)[0]
	table := crc32.MakeTable(crc32.Castagnoli)
	var batches [topicBatches]commitlog.Applied
	var publishing time.Duration
	position := uint64(0)
	begun := time.Now()
	for range entries {
		t.last++
		for i := range batches {
			c := t.randomTopic()
			batches[i] = commitlog.Applied{FirstOffset: position, Count: 1, Index: t.last, Pos: uint32(i * topicBatchBytes), Len: topicBatchBytes, Timestamp: 1}
			if c.Topic != 0 {
				sum := crc32.Checksum(data[i*topicBatchBytes:][:topicBatchBytes], table)
				batches[i].Link = commitlog.Link{Topic: c.Topic, Offset: c.Next, Previous: c.End, Bytes: c.Bytes, CRC: sum}
			}
			position++
			c.End = position
			c.Next++
			c.Bytes += topicBatchBytes
		}
		check(t.log.Append([]commitlog.Entry{{Index: t.last, Term: 1, Data: data}}))
		publishing += timed(func() { check(t.log.Publish(batches[:])) })
	}
	appending := time.Since(begun)
	check(t.log.SyncOffsets())
	return figures{{"append ns", float64(appending) / float64(position)}, {"publish ns", float64(publishing) / float64(position)}}
}

// measureReads reopens the log, and reads from the page cache and then from the disk.
func (t *topicLog) measureReads(lookups int) figures {
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		return int64(memStats().HeapAlloc)
	}
	micros := func(n int, f func()) float64 {
		begun := time.Now()
		for range n {
			f()
		}
		return 1e3 * ms(time.Since(begun)) / float64(n)
	}
	cold := func() {
		check(t.close())
		evict(t.dir)
		t.open()
		evict(t.dir)
	}
	check(t.close())
	for _, name := range must(filepath.Glob(filepath.Join(t.dir, "0*.[so]??"))) { // segments and offset files
		must(os.ReadFile(name)) // the last round has evicted it
	}
	before := heap()
	opening := timed(t.open)
	micros(len(t.heads), t.lookup)
	used := heap() - before
	newest := micros(lookups, t.readNewest)
	lookup := micros(lookups, t.lookup)
	t.readTopic()
	read := rate(t.readTopic)
	cold()
	coldLookup := timed(t.lookup)
	cold()
	return figures{
		{"open ms", ms(opening)}, {"heap MiB", mib(used)}, {"newest µs", newest}, {"lookup µs", lookup}, {"cold ms", ms(coldLookup)},
		{"read MB/s", read / 1e6}, {"cold MB/s", rate(t.readTopic) / 1e6},
	}
}

// open opens the log like a node that has a checkpoint at the log's end.
func (t *topicLog) open() {
	t.log = must(commitlog.Open(commitlog.Options{FS: vfs.OS{}, Dir: t.dir, CacheBytes: 1 << 20, VerifiedTo: t.last}))
}

func (t *topicLog) close() (err error) {
	if t.log != nil {
		err = t.log.Close()
		t.log = nil
	}
	return err
}

func (t *topicLog) randomTopic() *commitlog.Chain { return &t.heads[t.random.IntN(len(t.heads))] }

// read makes one read, and returns the number of its batches.
func (t *topicLog) read(c *commitlog.Chain, offset uint64, maxBytes int) int {
	alloc := func(n int) []byte { return t.buf[:n] }
	if c.Topic == 0 {
		return len(must(t.log.ReadInto(offset, maxBytes, alloc)))
	}
	return len(must(t.log.ReadChain(*c, offset, maxBytes, alloc)))
}

func (t *topicLog) readNewest() {
	c := t.randomTopic()
	t.read(c, c.Next-1, fetchBytes)
}

func (t *topicLog) lookup() {
	c := t.randomTopic()
	t.read(c, t.random.Uint64N(c.Next), 1)
}

// readTopic reads all of the first topic, and returns its bytes.
func (t *topicLog) readTopic() int {
	c := &t.heads[0]
	for offset := uint64(0); offset < c.Next; {
		offset += uint64(t.read(c, offset, fetchBytes))
	}
	return int(c.Bytes)
}
