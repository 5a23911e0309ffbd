package dispatch_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

// windowTopic is the topic "orders" in format 5, with keys and a bucket, and a model of its records.
type windowTopic struct {
	*allReader
	bucket  *buckettest.Memory
	files   uint64
	records []windowRecord  // in the order of the log
	next    []record.Offset // by partition
}

type windowRecord struct {
	partition   int
	offset      record.Offset
	key         string
	isTombstone bool
}

func withWindowTopic(t *testing.T, partitions int, test func(t *testing.T, w *windowTopic)) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		w := &windowTopic{allReader: r, bucket: buckettest.New("mem://test")}
		packs, err := pack.Open(memfs.New(), "data")
		require.NoError(t, err)
		allUploaded := func() manifest.Number { return manifest.Number{Term: 1 << 20} }
		require.NoError(t, packs.UseBucket(bucket.Config{Store: w.bucket, CacheBytes: 32 << 20}, allUploaded))
		defer packs.CloseBucket()
		r.topics.Packs = packs
		const many = 2000
		r.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: many, PerMinute: many, Cursors: many, Share: entry.Counts{Topics: many, Cursors: many}}))
		r.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{Keys: record.KeysNewest}, Fields: record.SetsKeys}))
		w.grow(partitions)
		test(t, w)
	})
}

func (w *windowTopic) grow(partitions int) {
	if partitions > 1 {
		w.growTo(uint32(partitions))
	}
	w.next = append(w.next, make([]record.Offset, partitions-len(w.next))...)
}

// put appends one batch of values of that size, or of tombstones if the size is negative.
func (w *windowTopic) put(partition, size int, keys ...string) {
	part := record.Part{Topic: record.RowName("orders", partition), NamesPartition: true, Count: uint32(len(keys))}
	for _, key := range keys {
		rec := record.Tombstone([]byte(key), 1)
		if size >= 0 {
			rec = protowire.AppendBytes(protowire.AppendTag(keyed(key), 1, protowire.BytesType), make([]byte, size))
		}
		part.Records = record.AppendToBatch(part.Records, rec)
		w.records = append(w.records, windowRecord{partition, w.next[partition], key, size < 0})
		w.next[partition]++
	}
	require.Equal(w.t, machine.Accepted, w.appendPart(part))
}

// putRandom appends a few records of one key, mostly in its usual partition.
func (w *windowTopic) putRandom(random *rand.Rand) {
	key := fmt.Sprint(random.IntN(12))
	partition := record.PartitionOfKey([]byte(key), len(w.next))
	if random.IntN(6) == 0 {
		partition = random.IntN(len(w.next))
	}
	switch random.IntN(8) {
	case 0:
		w.put(partition, -1, key)
		w.put(random.IntN(len(w.next)), -1, key)
	case 1:
		w.put(partition, 10, "", key, "")
	default:
		w.put(partition, random.IntN(900), key)
	}
}

// evict moves all records into packs that only the bucket has.
func (w *windowTopic) evict() {
	number := func() manifest.Number {
		w.files++
		return manifest.Number{Term: w.term, Counter: w.files}
	}
	packs := w.topics.Packs
	for from := w.topics.View().Packed; from < w.m.Next; from = w.topics.View().Packed {
		task := &pack.Task{Rules: manifest.Rules(w.m.Rule).Frozen(), Planned: w.m.Applied, Pace: func() error { return nil }, NextNumber: number, PackBytes: 4 << 20}
		swap, err := packs.Flush(task, w.topics.Records.Unpacked(max(from, w.topics.View().Lowest), w.m.Next, task.Rules), from, w.m.Next, pack.FlushBytes)
		require.NoError(w.t, err)
		swap.Last = number()
		w.apply(entry.Swap(&swap))
		require.Equal(w.t, swap.Last, w.topics.View().Last, "the state machine has refused the swap")
		w.log.SetLowest(uint64(w.m.LogFloor()))
	}
	for _, run := range w.topics.View().Runs {
		for _, f := range run.Packs {
			if packs.Has(f) {
				require.NoError(w.t, packs.Upload(w.ctx, f))
				require.NoError(w.t, packs.Evict(f))
			}
		}
	}
}

// trim deletes the records of a partition below an offset.
func (w *windowTopic) trim(partition int, before record.Offset) {
	topic, err := w.topics.Find(record.RowName("orders", partition))
	require.NoError(w.t, err)
	floor, _, err := w.topics.Records.Locate(topic, before)
	require.NoError(w.t, err)
	require.Equal(w.t, machine.Accepted, w.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: topic.Name, First: before, Floor: floor})).Change)
}

// longest returns the ends of the longest window from those offsets on. It compares all pairs of records.
func (w *windowTopic) longest(from []record.Offset) []record.Offset {
	ends := slices.Clone(from)
	var taken []windowRecord
	for _, r := range w.records {
		if r.offset < from[r.partition] {
			continue
		}
		if slices.ContainsFunc(taken, r.mustFollow) {
			break
		}
		taken = append(taken, r)
		ends[r.partition] = r.offset + 1
	}
	return ends
}

// mustFollow reports whether the order of r and an older record matters, and no partition keeps it.
func (r windowRecord) mustFollow(older windowRecord) bool {
	return r.key != "" && r.key == older.key && r.partition != older.partition && (!r.isTombstone || !older.isTombstone)
}

func (w *windowTopic) update(window *dispatch.Window, from []record.Offset) []record.Offset {
	ends, err := pack.Await(w.ctx, 100*pack.MaxWait, func() ([]record.Offset, error) { return window.Update(w.topics, "orders", from) })
	require.NoError(w.t, err)
	return ends
}

func TestAWindowIsTheLongestRunWithEachKeyInOnePartition(t *testing.T) {
	for seed := range uint64(6) {
		withWindowTopic(t, 2+int(seed), func(t *testing.T, w *windowTopic) {
			random := rand.New(rand.NewPCG(seed, 1))
			for range 200 {
				w.putRandom(random)
			}
			var window dispatch.Window
			from := make([]record.Offset, len(w.next))
			for !slices.Equal(from, w.next) {
				ends := w.update(&window, from)
				require.Equal(t, w.longest(from), ends, "seed %d", seed)
				require.NotEqual(t, from, ends, "no progress")
				partly := slices.Clone(ends)
				partition := random.IntN(len(from))
				if partly[partition] = from[partition]; !slices.Equal(partly, ends) {
					require.Equal(t, ends, w.update(&window, partly), "a window lasts until all partitions have reached their ends")
				}
				from = ends
			}
			from = make([]record.Offset, len(w.next))
			require.Equal(t, w.longest(from), w.update(&window, from), "after a rewind")
		})
	}
}

func TestAWindowEndsAtItsLimits(t *testing.T) {
	withWindowTopic(t, 2, func(t *testing.T, w *windowTopic) {
		const large = dispatch.MaxWindowBytes / 32
		w.put(1, 0, slices.Repeat([]string{""}, dispatch.MaxWindowRecords+1)...)
		for range 33 {
			w.put(0, large, "")
		}
		var window dispatch.Window
		ends := w.update(&window, nil)
		require.Equal(t, []record.Offset{0, dispatch.MaxWindowRecords}, ends)
		require.Equal(t, []record.Offset{32, dispatch.MaxWindowRecords + 1}, w.update(&window, ends))
	})
}

func TestAWindowOfManyPartitionsNeverWaitsForTheBucket(t *testing.T) {
	withWindowTopic(t, record.MaxPartitions, func(t *testing.T, w *windowTopic) {
		for partition := range w.next {
			w.put(partition, 10, fmt.Sprint(partition%400))
		}
		w.evict()
		release := make(chan struct{})
		w.bucket.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
			<-release
			return effect()
		})
		var window dispatch.Window
		from := make([]record.Offset, len(w.next))
		_, err := window.Update(w.topics, "orders", from)
		close(release)
		require.True(t, pack.IsPending(err), "%v", err)
		for windows := 0; !slices.Equal(from, w.next); windows++ {
			require.Less(t, windows, 20)
			ends := w.update(&window, from)
			for partition, end := range w.longest(from) {
				require.LessOrEqual(t, ends[partition], end) // the bucket may end a window early
			}
			from = ends
		}
	})
}
