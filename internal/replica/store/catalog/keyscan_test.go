package catalog_test

import (
	"context"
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

// scanNewest repeats a search as a client does, and returns the position of what it finds.
func (s *store) scanNewest(scan func(uint64, catalog.KeyQuery) (catalog.KeyPage, error), key string) (found []record.Position, calls int) {
	q := catalog.KeyQuery{Key: []byte(key), OnlyNewest: true, Patience: pack.NoWait}
	for {
		page, err := pack.Await(s.t.Context(), pack.MaxWait, func() (catalog.KeyPage, error) { return scan(s.partition(0).ID, q) })
		require.NoError(s.t, err)
		calls++
		for _, b := range page.Records {
			found = append(found, b.Position)
		}
		if page.ScanBefore == 0 {
			return found, calls
		}
		require.Empty(s.t, found, "an unfinished search has no result")
		q.ScanBefore = page.ScanBefore
	}
}

// scanHistory returns the positions of a key's records in partition 0, newest first.
func (s *store) scanHistory(key string, pageSize int) (found []record.Position) {
	q := catalog.KeyRange{KeyQuery: catalog.KeyQuery{Key: []byte(key), MaxRecords: pageSize, MaxBytes: 1 << 20, Patience: pack.NoWait}, Until: math.MaxUint64, NewestFirst: true}
	for {
		page, err := pack.Await(s.t.Context(), pack.MaxWait, func() (catalog.KeyPage, error) { return s.Keys.ReadOrScanKeyRange(s.partition(0).ID, q) })
		require.NoError(s.t, err)
		for _, b := range page.Records {
			found = append(found, b.Position)
		}
		if !page.More {
			return found
		}
		require.Less(s.t, page.Next, q.Until)
		q.Until = page.Next
	}
}

// A call that returned its own start would be repeated at once, and the client would spin until the bucket responds.
func TestAResumedScanWaitsForTheBucket(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 1})
	s.putOneIn(0, 0)
	s.flush()
	s.evict()
	s.putOneIn(0)
	release := make(chan struct{})
	defer close(release)
	s.bucket.SetFault(func(_ context.Context, _, _ string, effect func() error) error {
		<-release
		return effect()
	})
	q := catalog.KeyQuery{Key: []byte("absent"), OnlyNewest: true, Patience: pack.NoWait}
	page, err := s.Keys.ReadOrScanKey(s.partition(0).ID, q)
	require.NoError(t, err)
	require.EqualValues(t, 2, page.ScanBefore)

	q.ScanBefore = page.ScanBefore
	_, err = s.Keys.ReadOrScanKey(s.partition(0).ID, q)
	require.True(t, pack.IsPending(err), "%v", err)
}

// A topic without keys has no index, so a read by key scans it backwards.
func TestScansFindWhatAModelHas(t *testing.T) {
	for seed := range uint64(6) {
		w := &world{store: openStore(t, record.TopicConfig{Partitions: 1 + uint32(seed)}), random: rand.New(rand.NewPCG(seed, 1))}
		for range 200 {
			w.change()
			key := fmt.Sprint("k", w.random.IntN(31)) // the last key is never written
			var inAll, inFirst []record.Position
			for _, r := range slices.Backward(w.records) {
				if r.key == key && !r.isTrimmed && !r.isErased {
					inAll = append(inAll, r.position)
					if r.partition == 0 {
						inFirst = append(inFirst, r.position)
					}
				}
			}
			newest, _ := w.scanNewest(w.Keys.ReadOrScanKeyOfAll, key)
			require.Equal(t, inAll[:min(1, len(inAll))], newest, "seed %d", seed)
			newest, _ = w.scanNewest(w.Keys.ReadOrScanKey, key)
			require.Equal(t, inFirst[:min(1, len(inFirst))], newest, "seed %d", seed)
			require.Equal(t, inFirst, w.scanHistory(key, 1+w.random.IntN(5)), "seed %d", seed)
		}
	}
}

func TestALongScanContinuesInTheNextCall(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 3})
	s.put(0, value("old", 10))
	s.put(2, value("old", 10))
	s.spread(40, 1, 500<<10)
	found, calls := s.scanNewest(s.Keys.ReadOrScanKeyOfAll, "old")
	require.Equal(t, []record.Position{1}, found)
	require.Greater(t, calls, 1, "one call scans at most 16 MiB")
}
