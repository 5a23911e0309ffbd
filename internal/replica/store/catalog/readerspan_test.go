package catalog_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// takeRecords reads at most n records of one page with a new reader, and moves the bookmark of q behind them.
func (s *store) takeRecords(q *catalog.Query, n int) (shown []string) {
	s.t.Helper()
	r := s.reader(*q)
	page, err := s.page(r, 1<<20)
	require.NoError(s.t, err)
	q.Bookmark = string(r.AppendBookmarkBefore(nil))
	for i, b := range page {
		for k := range record.Offset(b.Count) {
			offset := b.First + k
			if q.Backward {
				offset = b.Next() - 1 - k
			}
			if len(shown) < n {
				shown = append(shown, fmt.Sprint(b.Partition, ":", offset))
				q.Bookmark = string(r.AppendBookmarkAfter(nil, page, i, offset))
			}
		}
	}
	return shown
}

func last(n uint64) *catalog.Point { return &catalog.Point{Last: &n} }

// Each page ends after a random record, and the topic gets records and partitions between the pages.
func TestARangeKeepsItsEndsAndResumesAfterAnyRecord(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 1))
		w := &world{store: openStore(t, record.TopicConfig{Partitions: 3}), random: random}
		for range 12 {
			w.write(random.IntN(3))
		}
		places[seed%3].move(w.store)
		q := whole(random.IntN(2) == 0)
		from, until := uint64(1000), uint64(random.IntN(2)*random.IntN(4))
		if random.IntN(2) == 0 {
			from = uint64(random.IntN(12))
			q.From = *last(from)
		}
		q.Until = last(until)
		var want, got []string
		for _, r := range w.records {
			if fromEnd := uint64(w.partition(r.partition).Next - r.offset); until < fromEnd && fromEnd <= from {
				want = append(want, fmt.Sprint(r.partition, ":", r.offset))
			}
		}
		if q.Backward {
			slices.Reverse(want)
		}
		got = w.takeRecords(&q, 0)
		w.grow(4)
		for before := -1; len(got) > before; {
			w.write(random.IntN(4))
			before = len(got)
			got = append(got, w.takeRecords(&q, 1+random.IntN(5))...)
		}
		require.Equal(t, want, got, "seed %d", seed)
	}
}

func TestTheBookmarkOfACompleteRangeBeginsTheNext(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1)
	q := whole(false)
	q.Until = last(0)
	r := s.reader(q)
	require.Equal(t, "0:0 1:0", s.next(r, 1<<20))
	s.putOneIn(1, 0)
	require.Empty(t, s.next(s.resume(q, r), 1<<20))
	require.Equal(t, "1:1 0:1", s.next(s.resume(whole(false), r), 1<<20), "without until, it follows")
	require.Empty(t, s.next(r, 1<<20))
	require.Equal(t, "1:1 0:1", s.next(s.resume(q, r), 1<<20))

	q.Until = last(1)
	r = s.reader(q)
	require.Equal(t, "0:0 1:0", s.next(r, 1<<20))
	q.Bookmark = r.Bookmark()
	q.Until = nil
	_, err := s.Records.NewReader(q)
	require.ErrorIs(t, err, catalog.ErrBookmark, "it could skip the records that the range has left out")
}

func TestABookmarkInsideABatchRevealsATrim(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(1)
	s.put(0, value("a", 10), value("b", 10), value("c", 10), value("d", 10))
	q := whole(false)
	require.Equal(t, []string{"1:0", "0:0", "0:1"}, s.takeRecords(&q, 3))
	s.trim(0, 2)
	require.Equal(t, "0:2 0:3", s.next(s.reader(q), 1<<20))
	s.trim(0, 3)
	s.requireFailure(s.reader(q), catalog.ErrRecordsMissed)
}

// Compaction removes the first record after the moment from which the reader has counted back.
func TestTheLastRecordsHaveNoGapAfterACompaction(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest})
	put := func(keys string) {
		for key := range strings.FieldsSeq(keys) {
			s.put(0, value(key, 10))
		}
	}
	put("a b c d")
	q := whole(false)
	q.From = *last(3)
	require.Equal(t, []string{"0:1"}, s.takeRecords(&q, 1))
	put("x x x")
	s.compact(0, false)
	require.Equal(t, "0:2 0:3 0:6", s.next(s.reader(q), 1<<20))
}

func TestAnOffsetContinuesAStreamFromBeforeAGrowth(t *testing.T) {
	s := openStore(t, record.TopicConfig{})
	s.putOneIn(0, 0, 0)
	s.grow(2)
	s.putOneIn(1, 0, 1)
	q := whole(false)
	q.Offset = 2
	start := q
	require.Empty(t, s.takeRecords(&start, 0))
	start.Offset = 0 // the bookmark has it
	require.Equal(t, "0:2 1:0 0:3 1:1", s.next(s.reader(start), 1<<20))
	s.trim(1, 1)
	s.requireFailure(s.reader(q), catalog.ErrRecordsMissed)
	s.requireFailure(s.reader(start), catalog.ErrRecordsMissed)
}

func TestAReaderIsWokenByAnyPartition(t *testing.T) {
	s := openStore(t, record.TopicConfig{})
	r := s.reader(whole(false))
	require.Empty(t, s.next(r, 0))
	changed := r.Changed()
	s.grow(2)
	require.False(t, wait.IsClosed(changed))
	s.putOneIn(1)
	require.True(t, wait.IsClosed(changed))
	changed = r.Changed()
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: orders}))
	require.True(t, wait.IsClosed(changed))
}

// compactAndAge makes a pass over a partition, after which its tombstones begin to age.
func (s *store) compactAndAge(partition int) {
	s.compact(partition, false)
	t := s.partition(partition)
	pass := manifest.Compacted{Compaction: t.Keys.Compaction, Topic: t.ID, Mode: record.KeysNewest, CoversPins: true}
	pass.Aging, pass.AgingSince = pass.Clean, 1
	s.swap(manifest.Swap{Compacted: []manifest.Compacted{pass}}, nil)
}

func TestExpiredTombstonesStopOnlyTheReadersThatNeededThem(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest})
	s.put(1, value("gone", 10), value("stays", 10))
	early, caughtUp := whole(false), whole(false)
	require.Equal(t, []string{"1:0"}, s.takeRecords(&early, 1))
	require.Len(t, s.takeRecords(&caughtUp, 9), 2)
	s.put(1, record.Tombstone([]byte("gone"), 1), value("later", 10))
	s.compactAndAge(1)

	late := whole(false)
	require.Empty(t, s.takeRecords(&late, 0))
	running := s.reader(late)
	require.Equal(t, "1:1", s.next(running, 0))
	require.Len(t, s.takeRecords(&caughtUp, 9), 2)
	require.Empty(t, s.takeRecords(&caughtUp, 9))

	// The holes that follow the bookmarks leave open how far the readers have got in each partition.
	s.putOneIn(0, 0, 0, 0, 0)
	s.put(1, value("last", 10))
	s.compact(0, false)
	s.compact(1, true)
	require.Positive(t, s.partition(1).Keys.Horizon)
	s.requireFailure(s.reader(early), catalog.ErrTombstonesMissed)
	require.Equal(t, "1:1 1:3 0:4 1:4", s.next(s.reader(late), 1<<20))
	require.Equal(t, "1:3 0:4 1:4", s.next(running, 1<<20))
	require.Equal(t, "0:4 1:4", s.next(s.reader(caughtUp), 1<<20))
}
