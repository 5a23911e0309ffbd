package catalog_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// store is a node with packs and a bucket. The test does the leader's work, so it knows where each record is.
type store struct {
	*node
	bucket *buckettest.Memory
	files  uint64
	// hasFrames makes the packs split their chunks, and reuse the frames of the log.
	hasFrames bool
}

// orders is the topic of the tests that use a store.
const orders = "orders"

func openStore(t testing.TB, config record.TopicConfig) *store {
	return openStoreOn(t, open(t), memfs.New(), config)
}

// openStoreOn adds packs on a disk to a node.
func openStoreOn(t testing.TB, n *node, disk *memfs.FS, config record.TopicConfig) *store {
	s := &store{node: n, bucket: buckettest.New("mem://test")}
	packs, err := pack.Open(disk, "data")
	require.NoError(t, err)
	allUploaded := func() manifest.Number { return manifest.Number{Term: 2} }
	require.NoError(t, packs.UseBucket(bucket.Config{Store: s.bucket, CacheBytes: 32 << 20}, allUploaded))
	t.Cleanup(packs.CloseBucket)
	s.Packs = packs
	limits := entry.Limits{Max: 1 << 20}
	s.do(enable, entry.SetFormat(entry.NewestFormat, limits))
	s.create(config)
	return s
}

func (s *store) do(entries ...[]byte) {
	for _, e := range entries {
		s.apply(e)
	}
	s.log.SetLowest(uint64(s.m.LogFloor()))
}

func (s *store) create(config record.TopicConfig) {
	if config.Partitions == 1 {
		config.Partitions = 0 // as entries store it
	}
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: orders, Config: config}))
	require.Equal(s.t, config.PartitionCount(), s.Partitions(orders))
}

func (s *store) grow(partitions int) {
	config := record.TopicConfig{Partitions: uint32(partitions)}
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: orders, Config: config, Fields: config.NonZero()}))
	require.Equal(s.t, partitions, s.Partitions(orders))
}

func (s *store) partition(number int) catalog.Topic { return s.find(record.RowName(orders, number)) }

// value returns a stored record with a key, and a value of that size.
func value(key string, size int) []byte {
	rec, _ := proto.Marshal(&logv1.Record{Key: []byte(key), Value: fmt.Appendf(nil, "%*s", size, key)})
	return rec
}

// put appends one batch to a partition.
func (s *store) put(partition int, records ...[]byte) { s.putPart(partOf(partition, records)) }

func partOf(partition int, records [][]byte) record.Part {
	part := record.Part{Topic: record.RowName(orders, partition), NamesPartition: true, Count: uint32(len(records))}
	for _, rec := range records {
		part.Records = record.AppendToBatch(part.Records, rec)
	}
	return part
}

func (s *store) putPart(part record.Part) {
	before := s.m.Next
	appended := int64(1)
	if s.hasFrames { // a frame must tell the times of its batches apart
		appended += int64(before)
	}
	s.do(entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: part.Count, Timestamp: appended, Parts: []record.Part{part}}))
	require.Equal(s.t, before+record.Position(part.Count), s.m.Next)
}

// trim deletes the records of a partition below an offset. As the leader does, it puts the floor at the first record that stays.
func (s *store) trim(partition int, before record.Offset) {
	t := s.partition(partition)
	floor := t.PositionAfter
	if before < t.Next {
		var err error
		floor, _, err = s.Records.Locate(t, before)
		require.NoError(s.t, err)
	}
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: t.Name, First: before, Floor: floor}))
}

// expire deletes the records of all partitions below a position, as retention by age does. The topic must have an age.
func (s *store) expire(below record.Position) {
	s.do(entry.SetFloors([]entry.Floor{{Age: s.partition(0).Config.RetainAge, Position: below}}))
}

func (s *store) erase(partition int, offset record.Offset) {
	s.do(entry.Erase(&manifest.Erase{Topic: s.partition(partition).ID, Ranges: []manifest.Range{{From: offset, To: offset + 1}}}))
}

func (s *store) number() manifest.Number {
	s.files++
	return manifest.Number{Term: 1, Counter: s.files}
}

func (s *store) task() *pack.Task {
	return &pack.Task{
		Rules: manifest.Rules(s.m.Rule).Frozen(), Planned: s.m.Applied, Pace: noPause, NextNumber: s.number, PackBytes: 4 << 20,
		SplitsChunks: s.hasFrames,
	}
}

func noPause() error { return nil }

func (s *store) swap(swap manifest.Swap, err error) {
	s.t.Helper()
	require.NoError(s.t, err)
	swap.Last = s.number()
	s.do(entry.Swap(&swap))
	require.Equal(s.t, swap.Last, s.View().Last, "the state machine has refused the swap")
}

// flush moves all records from the log into packs.
func (s *store) flush() {
	for from := s.View().Packed; from < s.m.Next; from = s.View().Packed {
		task := s.task()
		s.swap(s.Packs.Flush(task, s.Records.UnpackedAsStored(max(from, s.View().Lowest), s.m.Next, task.Rules), from, s.m.Next, pack.FlushBytes))
	}
}

func noReuse(manifest.File) bool { return false }

// purge writes all packs again as one run, without deleted and erased records. The state then forgets the erasures.
func (s *store) purge() {
	s.flush()
	if runs := s.View().Runs; len(runs) > 0 {
		swap, err := s.Packs.Merge(s.task(), runs, noReuse)
		swap.Purged = s.View().Requested
		s.swap(swap, err)
	}
}

// compact makes a pass over a partition with "newest" keys. With expire, it also removes the tombstones of earlier passes.
func (s *store) compact(partition int, expire bool) {
	s.flush()
	t := s.partition(partition)
	lowest, err := s.Records.Lowest(t)
	require.NoError(s.t, err)
	pass := manifest.Compacted{Compaction: t.Keys.Compaction, Topic: t.ID, Mode: record.KeysNewest, CoversPins: true}
	pass.Through, pass.Floor, pass.Lowest = t.Next, t.Floor, lowest
	if expire {
		pass.Horizon = pass.Clean
	}
	for at := 0; at < len(s.View().Runs); {
		runs := s.View().Runs
		removal, err := s.Packs.FindRemoval(runs, at, []manifest.Compacted{pass}, func(uint64) pack.Siblings { return pack.Siblings{} }, noPause)
		require.NoError(s.t, err)
		if removal.Topics == nil {
			at++
			continue
		}
		task := s.task()
		task.Rules = removal.Apply(task.Rules)
		swap, err := s.Packs.Merge(task, runs[at:at+1], noReuse)
		swap.Compacted = removal.Topics
		swap.Compacted[0].Horizon = max(swap.Compacted[0].Horizon, s.KeysOf(t.ID).Horizon)
		s.swap(swap, err)
	}
	pass.Clean = t.Next
	pass.Horizon = s.KeysOf(t.ID).Horizon // it has risen only as far as tombstones were removed
	s.swap(manifest.Swap{Compacted: []manifest.Compacted{pass}}, nil)
}

// evict leaves all packs only in the bucket.
func (s *store) evict() {
	for _, run := range s.View().Runs {
		for _, f := range run.Packs {
			if s.Packs.Has(f) {
				require.NoError(s.t, s.Packs.Upload(s.t.Context(), f))
				require.NoError(s.t, s.Packs.Evict(f))
			}
		}
	}
}

// whole returns the query for all of the topic.
func whole(backward bool) catalog.Query {
	q := catalog.Query{Cluster: "a", Topic: orders, Partition: catalog.AllPartitions, Backward: backward, Patience: pack.NoWait}
	if backward {
		q.Position = math.MaxUint64
	}
	return q
}

func (s *store) reader(q catalog.Query) *catalog.Reader {
	r, err := s.Records.NewReader(q)
	require.NoError(s.t, err)
	return r
}

// resume returns a new reader that continues r.
func (s *store) resume(q catalog.Query, r *catalog.Reader) *catalog.Reader {
	q.Bookmark = r.Bookmark()
	return s.reader(q)
}

func allocate(n int) []byte { return make([]byte, n) }

// page is Reader.Read, and waits for the bucket.
func (s *store) page(r *catalog.Reader, maxBytes int) ([]catalog.PartitionBatch, error) {
	return pack.Await(s.t.Context(), 10*pack.MaxWait, func() ([]catalog.PartitionBatch, error) { return r.Read(maxBytes, allocate) })
}
