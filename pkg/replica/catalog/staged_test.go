package catalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// A follower that catches up applies many entries at once. Until the log publishes their records, readers get the topic as it was
// before them, with its old floor. But the view is already the new one, and lacks what those entries have deleted.
func TestAnOldTopicIsNotReadInAViewThatLacksItsRecords(t *testing.T) {
	t.Parallel()
	// stageDeletion stages a write of the key "a", and the deletion of its first record.
	stageDeletion := func(s *store, isPacked bool) (publish func()) {
		s.put(0, value("a", 10))
		s.put(0, value("a", 10))
		if isPacked {
			s.flush()
		}
		floor, _, err := s.Locate(s.partition(0), 1)
		require.NoError(s.t, err)
		batch := entry.Batch{Count: 1, Timestamp: 1, Parts: []record.Part{partOf(0, [][]byte{value("a", 10)})}}
		entries := [][]byte{
			entry.AppendParts(entry.BeginData(nil, 1), &batch),
			entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: orders, First: 1, Floor: floor}),
		}
		if isPacked {
			task := s.task()
			task.Rules = func(topic uint64) manifest.Rule {
				rule := s.m.Rule(topic)
				rule.Floor = floor
				return rule
			}
			swap, err := s.Packs.Merge(task, s.View().Runs, noReuse)
			require.NoError(s.t, err)
			swap.Last = s.number()
			entries = append(entries, entry.Swap(&swap))
		}
		return s.stage(entries...)
	}
	for name, isPacked := range map[string]bool{"in the log": false, "in packs": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openStore(t, record.TopicConfig{Keys: record.KeysHistory})
			before := s.partition(0)
			history := func() (offsets []record.Offset, _ error) {
				page, err := s.ReadKey(before.ID, catalog.KeyQuery{Key: []byte("a"), MaxRecords: 10, MaxBytes: 1 << 20, Patience: pack.NoWait})
				for _, batch := range page.Records {
					offsets = append(offsets, batch.First)
				}
				return offsets, err
			}
			publish := stageDeletion(s, isPacked)
			offsets, err := history()
			require.ErrorIs(t, err, catalog.ErrRestoring, "the key's history was never %v", offsets)
			_, err = s.Find(orders)
			require.Equal(t, isPacked, err != nil, "other reads would take the missing records of packs for a hole")

			publish()
			offsets, err = history()
			require.NoError(t, err)
			require.Equal(t, []record.Offset{1, 2}, offsets)
		})
	}
}
