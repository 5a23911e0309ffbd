package catalog_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// Compaction leaves random holes in the packs, and the log has further records.
func TestACountdownPassesOnlyRecords(t *testing.T) {
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 2))
		s := openStore(t, record.TopicConfig{Keys: record.KeysNewest})
		newest := map[string]record.Offset{}
		for next := record.Offset(0); next < 300; {
			var batch [][]byte
			for range 1 + random.IntN(8) {
				key := fmt.Sprint(random.IntN(60))
				batch = append(batch, value(key, 1+random.IntN(3000)))
				newest[key] = next
				next++
			}
			s.put(0, batch...)
		}
		s.compact(0, false)
		places[seed%3].move(s)
		var offsets []record.Offset
		for _, offset := range newest {
			offsets = append(offsets, offset)
		}
		for range random.IntN(3) {
			offsets = append(offsets, s.partition(0).Next)
			s.put(0, value("later", 10))
		}
		slices.Sort(offsets)
		for i, want := range offsets {
			got, err := s.Records.Last(t.Context(), s.partition(0), uint64(len(offsets)-i))
			require.NoError(t, err)
			require.Equal(t, catalog.Countdown{Offset: want}, got, "seed %d", seed)
		}
		got, err := s.Records.Last(t.Context(), s.partition(0), uint64(len(offsets)+7))
		require.NoError(t, err)
		require.EqualValues(t, 7, got.Left)
		require.LessOrEqual(t, got.Offset, offsets[0])
	}
}

func TestAReaderContinuesALongCountdown(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 2, Keys: record.KeysNewest})
	for i := range 40 {
		s.put(0, value(fmt.Sprint(i), 512<<10))
	}
	s.flush()
	q := whole(false)
	q.From = *last(38)
	r := s.reader(q)
	_, err := s.page(r, 0)
	require.ErrorIs(t, err, catalog.ErrUnfinished)
	require.Equal(t, "0:2", s.next(r, 0))
}
