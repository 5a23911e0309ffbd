package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// next returns a page as "partition:offset" for each record. A limit of 0 gives one batch.
func (s *store) next(r *catalog.Reader, maxBytes int) string {
	s.t.Helper()
	page, err := s.page(r, maxBytes)
	require.NoError(s.t, err)
	var shown []string
	for _, b := range page {
		for offset := b.First; offset < b.Next(); offset++ {
			shown = append(shown, fmt.Sprint(b.Partition, ":", offset))
		}
	}
	return strings.Join(shown, " ")
}

func (s *store) putOneIn(partitions ...int) {
	for _, partition := range partitions {
		s.put(partition, value("k", 10))
	}
}

func (s *store) requireFailure(r *catalog.Reader, want error) {
	s.t.Helper()
	_, err := s.page(r, 1<<20)
	require.ErrorIs(s.t, err, want)
}

func TestAReaderFollowsATopicThatGrows(t *testing.T) {
	s := openStore(t, record.TopicConfig{})
	s.putOneIn(0, 0)
	r := s.reader(whole(false))
	require.Equal(t, "0:0 0:1", s.next(r, 1<<20))
	s.grow(3)
	s.putOneIn(2, 0, 1, 2)
	require.Equal(t, "2:0 0:2 1:0 2:1", s.next(s.resume(whole(false), r), 1<<20))
	require.Equal(t, "2:0 0:2 1:0 2:1", s.next(r, 1<<20))
	require.Empty(t, s.next(r, 1<<20))
	require.Equal(t, "2:1 1:0 0:2 2:0 0:1 0:0", s.next(s.reader(whole(true)), 1<<20))
}

// A trim puts the floor at the first record that stays. That may lie beyond a bookmark although nothing unread is deleted.
func TestABookmarkSurvivesATrimOfWhatWasRead(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1, 1, 0, 0)
	r := s.reader(whole(false))
	require.Equal(t, "0:0", s.next(r, 0))
	s.trim(0, 1)
	require.Equal(t, "1:0 1:1 0:1 0:2", s.next(s.resume(whole(false), r), 1<<20))
	s.trim(0, 2)
	s.requireFailure(s.resume(whole(false), r), catalog.ErrRecordsMissed)
}

// The first page ends before a hole, and the floor of partition 1 lies beyond it. Both look like a loss to the next reader.
func TestAnOldTrimDoesNotStopThePagesOfACompactedTopic(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest})
	for i, key := range []string{"a", "b", "b", "x", "y"} {
		s.put(i/3, value(key, 10))
	}
	s.do(s.checkedTrim(1, 1))
	s.compact(0, false)
	r := s.reader(whole(false))
	for _, want := range []string{"0:0", "0:2", "1:1", ""} {
		require.Equal(t, want, s.next(r, 0))
		r = s.resume(whole(false), r)
	}
}

// Once compaction has removed the records at a floor, the lowest offset is an estimate, which the records of other partitions
// raise too far. The reader's position still tells whether it can have lost something.
func TestAFloorBehindAReaderDoesNotStopItAtAHole(t *testing.T) {
	for name, hasToMerge := range map[string]bool{"one partition has news": false, "both have": true} {
		t.Run(name, func(t *testing.T) {
			s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest, RetainAge: time.Hour})
			s.putOneIn(0, 1, 1, 1, 1)
			r, overtaken := s.reader(whole(false)), s.reader(whole(false))
			require.Equal(t, "0:0 1:0 1:1 1:2 1:3", s.next(r, 1<<20))
			require.Equal(t, "0:0 1:0 1:1 1:2 1:3", s.next(overtaken, 1<<20))
			s.putOneIn(0, 0, 0)
			want := "0:3"
			if hasToMerge {
				s.putOneIn(1)
				want = "0:3 1:4"
			}
			s.compact(0, false)
			s.expire(5)
			lowest, err := s.Records.Lowest(s.partition(0))
			require.NoError(t, err)
			require.EqualValues(t, 3, lowest, "the floor has deleted only offset 0")
			require.Equal(t, want, s.next(s.resume(whole(false), r), 1<<20))
			require.Equal(t, want, s.next(r, 1<<20))

			s.expire(6)
			s.requireFailure(overtaken, catalog.ErrRecordsMissed)
		})
	}
}

// A running reader meets a deletion only when the partition's turn comes. Its bookmarks until then must not excuse the deletion.
func TestABookmarkFromAfterALossStillRevealsIt(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 0, 0, 1, 1)
	r := s.reader(whole(false))
	require.Equal(t, "0:0", s.next(r, 0))
	s.trim(1, 1)
	require.Equal(t, "0:1", s.next(r, 0))
	s.requireFailure(s.resume(whole(false), r), catalog.ErrRecordsMissed)
}

func TestAResumedReaderLearnsOfAnExpiredTombstone(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest})
	s.put(1, value("gone", 10))
	r := s.reader(whole(false))
	require.Equal(t, "1:0", s.next(r, 1<<20))
	s.put(1, record.Tombstone([]byte("gone"), 1))
	s.putOneIn(1, 0)
	s.compact(1, false)
	caughtUp := s.resume(whole(false), r)
	require.Equal(t, "1:1 1:2 0:0", s.next(caughtUp, 1<<20))

	s.compact(1, true)
	s.requireFailure(s.resume(whole(false), r), catalog.ErrTombstonesMissed)
	s.requireFailure(r, catalog.ErrTombstonesMissed)
	require.Empty(t, s.next(s.resume(whole(false), caughtUp), 1<<20))

	// A reader that begins after the tombstone has expired has never got the key. It may resume below the horizon.
	s.putOneIn(0)
	late := s.reader(whole(false))
	require.Equal(t, "1:2", s.next(late, 0))
	require.Equal(t, "0:0", s.next(s.resume(whole(false), late), 0))
}

// A page that waits for the bucket keeps the records of other partitions in memory.
func TestARecordThatIsErasedDuringAPageComesAsAPlaceholder(t *testing.T) {
	for _, isPurged := range []bool{false, true} {
		s := openStore(t, record.TopicConfig{Partitions: 2})
		s.putOneIn(0)
		s.flush()
		s.evict()
		s.putOneIn(1)
		release := make(chan struct{})
		s.bucket.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
			<-release
			return effect()
		})
		r := s.reader(whole(false))
		_, err := r.Read(1<<20, allocate)
		close(release)
		require.True(t, pack.IsPending(err), "%v", err)
		s.erase(1, 0)
		if isPurged {
			s.purge()
		}
		page, err := s.page(r, 1<<20)
		require.NoError(t, err)
		require.Len(t, page, 2)
		require.Equal(t, record.AppendToBatch(nil, record.Placeholder), page[1].Records)
	}
}

func TestARecordThatIsTrimmedDuringAPageIsNotReturned(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0)
	s.flush()
	s.evict()
	s.putOneIn(1)
	release := make(chan struct{})
	s.bucket.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
		<-release
		return effect()
	})
	r := s.reader(whole(false))
	_, err := r.Read(1<<20, allocate)
	close(release)
	require.True(t, pack.IsPending(err), "%v", err)
	s.trim(1, 1)
	for err = nil; err == nil; {
		var page []catalog.PartitionBatch
		page, err = s.page(r, 1<<20)
		require.True(t, err != nil || len(page) == 1 && page[0].Partition == 0, "%v", page)
	}
	require.ErrorIs(t, err, catalog.ErrRecordsMissed)
}

func TestAnUnreadablePartitionStopsAReader(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0)
	s.flush()
	s.putOneIn(1)
	s.flush()
	lost := s.View().Runs[1].Packs[0]
	require.NoError(t, s.Packs.Evict(lost)) // without an upload
	s.putOneIn(0)
	r := s.reader(whole(false))
	require.Equal(t, "0:0", s.next(r, 1<<20))
	s.requireFailure(r, pack.ErrMissing)
	s.requireFailure(s.resume(whole(false), r), pack.ErrMissing)
}

func TestAReaderEndsWithItsTopic(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1)
	r := s.reader(whole(false))
	require.Equal(t, "0:0", s.next(r, 0))
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: orders}))
	s.requireFailure(r, catalog.ErrNotFound)
	s.create(record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1)
	s.requireFailure(r, catalog.ErrNotFound)
	s.requireFailure(s.resume(whole(false), r), catalog.ErrNotFound)
}

func TestAStartOutsideAPartitionIsRefused(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1, 1)
	s.trim(1, 1)
	from := func(offsets map[int]record.Offset) *catalog.Reader {
		q := whole(false)
		q.Offsets = offsets
		return s.reader(q)
	}
	require.Equal(t, "0:0", s.next(from(map[int]record.Offset{1: 2}), 1<<20))
	s.requireFailure(from(map[int]record.Offset{1: 0}), catalog.ErrRecordsMissed)
	s.requireFailure(from(map[int]record.Offset{2: 1}), catalog.ErrNotFound)
	_, err := s.page(from(map[int]record.Offset{1: 3}), 1<<20)
	require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))
}

func TestANodeThatLagsDoesNotContinueABookmark(t *testing.T) {
	ahead, behind := openStore(t, record.TopicConfig{Partitions: 2}), openStore(t, record.TopicConfig{Partitions: 2})
	ahead.putOneIn(0, 1, 0)
	behind.putOneIn(0, 1)
	r := ahead.reader(whole(false))
	require.Equal(t, "0:0", ahead.next(r, 0))
	resumed := behind.resume(whole(false), r)
	behind.requireFailure(resumed, catalog.ErrRestoring)
	behind.putOneIn(0)
	require.Equal(t, "1:0 0:1", behind.next(resumed, 1<<20))
}

func firstBookmark(t testing.TB) (*store, string) {
	s := openStore(t, record.TopicConfig{Partitions: 2})
	s.putOneIn(0, 1)
	r := s.reader(whole(false))
	require.Empty(t, r.Bookmark())
	s.next(r, 0)
	return s, r.Bookmark()
}

func TestABookmarkFitsOnlyItsQuery(t *testing.T) {
	s, bookmark := firstBookmark(t)
	require.Equal(t, bookmark, url.QueryEscape(bookmark))
	for cause, change := range map[string]func(*catalog.Query){
		"another cluster": func(q *catalog.Query) { q.Cluster = "b" },
		"another topic":   func(q *catalog.Query) { q.Topic = "b" },
		"partition":       func(q *catalog.Query) { q.Partition = 0 },
		"direction":       func(q *catalog.Query) { q.Backward = true },
		"start":           func(q *catalog.Query) { q.Offsets = map[int]record.Offset{1: 1} },
		"incomplete":      func(q *catalog.Query) { q.Bookmark = bookmark[:len(bookmark)-2] },
		"changed":         func(q *catalog.Query) { q.Bookmark = strings.Repeat("A", 1<<20) },
	} {
		q := whole(false)
		q.Bookmark = bookmark
		change(&q)
		_, err := s.Records.NewReader(q)
		require.ErrorIs(t, err, catalog.ErrBookmark, cause)
		require.ErrorContains(t, err, cause)
	}
}

// checkBookmark requires that a text is refused, or means the same as the valid bookmark. Base64 ignores some bits at its end.
func checkBookmark(t *testing.T, s *store, valid, text string) {
	q := whole(false)
	q.Bookmark = text
	r, err := s.Records.NewReader(q)
	if err != nil {
		require.ErrorIs(t, err, catalog.ErrBookmark)
	} else if text != "" {
		require.Equal(t, valid, r.Bookmark(), "for %q", text)
	}
}

func TestAChangedBookmarkIsRefused(t *testing.T) {
	s, valid := firstBookmark(t)
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		text := []byte(valid)
		text[random.IntN(len(text))] = byte(random.IntN(128))
		checkBookmark(t, s, valid, string(text[:len(text)-random.IntN(2)*random.IntN(len(text))]))
	}
}

func FuzzBookmark(f *testing.F) {
	s, valid := firstBookmark(f)
	f.Add(valid)
	f.Fuzz(func(t *testing.T, text string) { checkBookmark(t, s, valid, text) })
}

// places are where a store can have its records.
var places = []struct {
	name string
	move func(*store)
}{
	{"log", func(*store) {}},
	{"packs", (*store).purge},
	{"bucket", (*store).evict},
}

// spread writes batches to the partitions in turn.
func (s *store) spread(batches, recordsInBatch, recordBytes int) {
	random := rand.NewChaCha8([32]byte{})
	partitions := s.Partitions(orders)
	records := make([][]byte, recordsInBatch)
	for i := range batches {
		for j := range records {
			records[j] = value("k", recordBytes)
			_, _ = random.Read(records[j][recordBytes/4 : recordBytes/2]) // within the value, so that it compresses about fourfold
		}
		s.put(i%partitions, records...)
	}
}

// readAll checks that a reader gets each position once and in order, and calls each after every page. It returns the count.
func (s *store) readAll(q catalog.Query, maxBytes int, isResumed bool, each func(*catalog.Reader)) (count record.Position) {
	var memory []byte
	buffer := func(n int) []byte {
		memory = slices.Grow(memory[:0], n)
		return memory[:n]
	}
	for r := s.reader(q); ; {
		page, err := pack.Await(s.t.Context(), 10*pack.MaxWait, func() ([]catalog.PartitionBatch, error) { return r.Read(maxBytes, buffer) })
		require.NoError(s.t, err)
		if len(page) == 0 {
			return count
		}
		for i := range page {
			b := &page[i]
			if isNext := b.Position == count && !q.Backward || b.PositionAfter() == s.m.Next-count && q.Backward; !isNext {
				s.t.Fatalf("after %d records comes position %d", count, b.Position)
			}
			count += record.Position(b.Count)
		}
		each(r)
		runtime.KeepAlive(page)
		if isResumed {
			r = s.resume(q, r)
		}
	}
}

func TestAReaderJoinsAThousandPartitions(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 1000})
	s.spread(3000, 2, 200)
	for _, place := range places {
		place.move(s)
		for _, backward := range []bool{false, true} {
			count := s.readAll(whole(backward), 256<<10, true, func(r *catalog.Reader) { require.LessOrEqual(t, len(r.Bookmark()), 108) })
			require.Equal(t, s.m.Next, count, place.name)
		}
	}
}

func TestTheNewestRecordsNeedNoBucket(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 100})
	s.spread(100, 1, 200)
	s.flush()
	s.evict()
	s.putOneIn(7, 3, 5)
	s.bucket.SetFault(func(context.Context, string, string, func() error) error {
		return errors.New("unreachable")
	})
	r := s.reader(whole(true))
	require.Equal(t, "5:1 3:1 7:1", s.next(r, 1<<20))
	s.requireFailure(r, pack.ErrMissing)
}
