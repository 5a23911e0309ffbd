package catalog_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

func historyOf(key string, limit int) catalog.WholeHistory {
	query := catalog.KeyQuery{Key: []byte(key), MaxRecords: limit, MaxBytes: 1 << 20, Patience: pack.NoWait}
	return catalog.WholeHistory{KeyRange: catalog.KeyRange{KeyQuery: query, Until: math.MaxUint64}}
}

// history returns partition:offset for the records of all pages, and a bookmark of each. It leaves q at the end.
func (s *store) history(q *catalog.WholeHistory) (places, bookmarks []string, _ error) {
	for more := true; more; {
		page, err := pack.Await(s.t.Context(), pack.MaxWait, func() (catalog.KeyPage, error) { return s.Keys.ReadHistoryOfAll(s.partition(0).ID, *q) })
		if err != nil {
			return nil, nil, err
		}
		if page.Since > 0 {
			places = append(places, "deleted")
		}
		for i, one := range page.Records {
			places = append(places, fmt.Sprintf("%d:%d", page.Partitions[i].Number, one.First))
		}
		bookmarks = append(bookmarks, page.Bookmarks...)
		q.Bookmark, more = page.Bookmark, page.More
	}
	return places, bookmarks, nil
}

// K4
func TestAHistoryHasAKeysRecordsOfAllPartitions(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		mode := []record.KeyMode{record.KeysHistory, record.KeysNewest, record.NoKeys}[seed%3]
		s := openForCuts(t, 2, mode)
		var want []string
		poller := historyOf("ann", 2)
		var polled []string
		for range 50 {
			partition := random.IntN(s.Partitions(orders))
			switch n := random.IntN(25); {
			case n == 0:
				s.flush()
				s.evict()
			case n == 1:
				s.grow(s.Partitions(orders) + 1)
			case n == 2 && mode != record.NoKeys:
				s.put(partition, tombstoneOf("ann"))
				want = nil
			default:
				next := s.partition(partition).Next
				s.put(partition, value("ann", 1), value("bob", 1), value("ann", 1))
				want = append(want, fmt.Sprintf("%d:%d", partition, next), fmt.Sprintf("%d:%d", partition, next+2))
			}
			if mode == record.KeysNewest && want != nil {
				want = want[len(want)-1:]
			}

			q := historyOf("ann", 1+random.IntN(7))
			q.NewestFirst = random.IntN(2) == 0
			got, bookmarks, err := s.history(&q)
			require.NoError(t, err, "seed %d", seed)
			if len(got) > 0 {
				i := random.IntN(len(got))
				q.Bookmark = bookmarks[i]
				rest, _, err := s.history(&q)
				require.NoError(t, err, "seed %d", seed)
				require.Equal(t, got[i:], rest, "seed %d", seed)
			}
			if q.NewestFirst {
				slices.Reverse(got)
			}
			require.Equal(t, want, got, "seed %d", seed)

			news, _, err := s.history(&poller)
			require.NoError(t, err, "seed %d", seed)
			polled = append(polled, news...)
			polled = polled[slices.Index(polled, "deleted")+1:]
			if mode != record.KeysNewest {
				require.True(t, slices.Equal(want, polled), "seed %d: %v, polled %v", seed, want, polled)
			}
		}
	}
}

func TestAHistoryContinuesAtAnOffsetOnlyIfThatIsExact(t *testing.T) {
	t.Parallel()
	s := openForCuts(t, 1, record.KeysHistory)
	for range 4 {
		s.put(0, value("ann", 1))
	}
	s.grow(2)
	s.put(1, value("ann", 1))
	s.put(0, value("ann", 1))
	for from, want := range map[record.Offset][]string{
		1: nil, // it also follows 1:0
		3: {"0:3", "1:0", "0:4"},
		4: {"1:0", "0:4"},
		5: nil, catalog.NoOffset: nil,
	} {
		q := historyOf("ann", 2)
		q.From = from
		got, _, err := s.history(&q)
		require.Equal(t, want, got, from)
		if want == nil {
			require.ErrorIs(t, err, catalog.ErrInexactOffset, from)
		}
	}
	q := historyOf("ann", 2)
	q.Until, q.NewestFirst = 3, true
	got, _, err := s.history(&q)
	require.NoError(t, err)
	require.Equal(t, []string{"0:2", "0:1", "0:0"}, got)

	q.Key = []byte("bob")
	_, _, err = s.history(&q)
	require.ErrorIs(t, err, catalog.ErrBookmark)
}
