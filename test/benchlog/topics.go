package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"time"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/benchkit"
)

// These constants size the logs of the topics benchmark. Each batch has one record, which is the most work for the
// index.
const (
	topicBatches  = 1_998_000 // the newest offset file, which is in memory, is nearly full
	topicBytes    = 200       // the size of a batch
	topicPerEntry = 1000
)

// topics measures the offset index of a log without topics, and of logs with 1, 1,000 and 10,000 topics whose batches
// are interleaved at random.
func (b *bench) topics(ctx context.Context) error {
	fmt.Printf("\n%d batches of %d bytes. Append includes publish. The rest is after a reopen; a read takes one whole topic.\n", topicBatches, topicBytes)
	fmt.Println("topics  append ns  publish ns  open ms  heap MiB  tail µs  lookup µs  cold ms  read MB/s  cold MB/s")
	for _, n := range []int{0, 1, 1000, 10_000} {
		dir, remove, err := b.temp()
		if err != nil {
			return err
		}
		t := topicLog{dir: dir, heads: make([]commitlog.Chain, max(n, 1)), random: rand.New(rand.NewPCG(1, 1)), buf: make([]byte, 3*fetchBytes)}
		for i := range n {
			t.heads[i].Topic = uint64(i + 1)
		}
		fmt.Printf("%6d", n)
		err = errors.Join(t.measure(b.Rounds), t.close(), context.Cause(ctx))
		fmt.Println()
		remove()
		if err != nil {
			return err
		}
	}
	return nil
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

// measure prints the figures of one row.
func (t *topicLog) measure(rounds int) error {
	if err := t.fill(); err != nil {
		return err
	}
	warm := func() error { return nil }
	for _, figure := range []struct {
		format  string
		prepare func() error
		take    func() (float64, error)
	}{
		{"%9.1f", t.close, timed(1, time.Millisecond, t.open)},
		{"%10.1f", t.close, t.heap},
		{"%9.1f", warm, timed(20_000, time.Microsecond, t.tail)},
		{"%11.1f", warm, timed(20_000, time.Microsecond, t.lookup)},
		{"%9.1f", t.reopenCold, timed(1, time.Millisecond, t.lookup)},
		{"%11.0f", func() error { _, err := t.readTopic(); return err }, t.readTopic},
		{"%11.1f", t.reopenCold, t.readTopic},
	} {
		var values []float64
		for range rounds {
			if err := figure.prepare(); err != nil {
				return err
			}
			v, err := figure.take()
			if err != nil {
				return err
			}
			values = append(values, v)
		}
		fmt.Printf(figure.format, benchkit.MedianValue(values))
	}
	return nil
}

// timed returns a function that calls f n times and returns the mean time per call, as a multiple of unit.
func timed(n int, unit time.Duration, f func() error) func() (float64, error) {
	return func() (float64, error) {
		began := time.Now()
		for range n {
			if err := f(); err != nil {
				return 0, err
			}
		}
		return float64(time.Since(began)) / float64(unit) / float64(n), nil
	}
}

// fill writes the log, and prints the time per batch.
func (t *topicLog) fill() error {
	if err := t.open(); err != nil {
		return err
	}
	data := records(1, topicPerEntry*topicBytes)[0]
	table := crc32.MakeTable(crc32.Castagnoli)
	var batches [topicPerEntry]commitlog.Applied
	var publishing time.Duration
	began := time.Now()
	for position := uint64(0); position < topicBatches; {
		t.last++
		for i := range batches {
			c := &t.heads[t.random.IntN(len(t.heads))]
			batches[i] = commitlog.Applied{FirstOffset: position, Count: 1, Index: t.last, Pos: uint32(i * topicBytes), Len: topicBytes, Timestamp: 1}
			if c.Topic != 0 {
				sum := crc32.Checksum(data[i*topicBytes:][:topicBytes], table)
				batches[i].Link = commitlog.Link{Topic: c.Topic, Offset: c.Next, Previous: c.End, Bytes: c.Bytes, CRC: sum}
			}
			position++
			c.End, c.Next, c.Bytes = position, c.Next+1, c.Bytes+topicBytes
		}
		if err := t.log.Append([]commitlog.Entry{{Index: t.last, Term: 1, Data: data}}); err != nil {
			return err
		}
		appended := time.Now()
		if err := t.log.Publish(batches[:]); err != nil {
			return err
		}
		publishing += time.Since(appended)
	}
	fmt.Printf("%11d%12d", time.Since(began).Nanoseconds()/topicBatches, publishing.Nanoseconds()/topicBatches)
	return t.log.SyncOffsets()
}

// open opens the log like a node that has a checkpoint at the log's end.
func (t *topicLog) open() (err error) {
	t.log, err = commitlog.Open(commitlog.Options{FS: vfs.OS{}, Dir: t.dir, CacheBytes: 1 << 20, VerifiedTo: t.last})
	return err
}

func (t *topicLog) close() (err error) {
	if t.log != nil {
		err, t.log = t.log.Close(), nil
	}
	return err
}

// reopenCold reopens the log with none of its files in the page cache.
func (t *topicLog) reopenCold() error {
	names, err := filepath.Glob(filepath.Join(t.dir, "0*.[so]??")) // segments and offset files
	return errors.Join(err, t.close(), forget(names), t.open(), forget(names))
}

// heap opens the log and returns how many MiB of heap the log uses after some lookups.
func (t *topicLog) heap() (float64, error) {
	inUse := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	before := inUse()
	err := t.open()
	for i := 0; i < len(t.heads) && err == nil; i++ {
		err = t.lookup()
	}
	return inUse() - before, err
}

// read makes one read at offset, and returns the number of batches that it got.
func (t *topicLog) read(c commitlog.Chain, offset uint64, maxBytes int) (int, error) {
	alloc := func(n int) []byte { return t.buf[:n] }
	if c.Topic == 0 {
		got, err := t.log.ReadInto(offset, maxBytes, alloc)
		return len(got), err
	}
	got, err := t.log.ReadChain(c, offset, maxBytes, alloc)
	return len(got), err
}

// tail reads the newest batch of a random topic.
func (t *topicLog) tail() error {
	c := t.heads[t.random.IntN(len(t.heads))]
	_, err := t.read(c, c.Next-1, fetchBytes)
	return err
}

// lookup reads a random batch of a random topic.
func (t *topicLog) lookup() error {
	c := t.heads[t.random.IntN(len(t.heads))]
	_, err := t.read(c, t.random.Uint64N(c.Next), 1)
	return err
}

// readTopic reads all of the first topic, and returns the rate in MB of records per second.
func (t *topicLog) readTopic() (float64, error) {
	c, began := t.heads[0], time.Now()
	for offset := uint64(0); offset < c.Next; {
		n, err := t.read(c, offset, fetchBytes)
		if err != nil {
			return 0, err
		}
		offset += uint64(n)
	}
	return float64(c.Bytes) / 1e6 / time.Since(began).Seconds(), nil
}
