package catalog_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// stageDeletion stages a write of the key "a", and the deletion of its first record.
func (s *store) stageDeletion(isPacked bool) (publish func()) {
	s.put(0, value("a", 10))
	s.put(0, value("a", 10))
	if isPacked {
		s.flush()
	}
	floor, _, err := s.Records.Locate(s.partition(0), 1)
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

func (s *store) historyOfA(id uint64) (offsets []record.Offset, _ error) {
	page, err := s.Keys.ReadKey(id, catalog.KeyQuery{Key: []byte("a"), MaxRecords: 10, MaxBytes: 1 << 20, Patience: pack.NoWait})
	for _, batch := range page.Records {
		offsets = append(offsets, batch.First)
	}
	return offsets, err
}

// A follower that catches up applies many entries at once. Until the log publishes their records, readers get the topic as it was
// before them, with its old floor. But the view is already the new one, and lacks what those entries have deleted.
func TestAnOldTopicIsNotReadInAViewThatLacksItsRecords(t *testing.T) {
	t.Parallel()
	s := openStore(t, record.TopicConfig{Keys: record.KeysHistory})
	id := s.partition(0).ID
	publish := s.stageDeletion(false)
	offsets, err := s.historyOfA(id)
	require.ErrorIs(t, err, catalog.ErrRestoring, "the key's history was never %v", offsets)
	require.EqualValues(t, 2, s.partition(0).Next)

	publish()
	offsets, err = s.historyOfA(id)
	require.NoError(t, err)
	require.Equal(t, []record.Offset{1, 2}, offsets)
}

// With a swap, every read would take the missing records of packs for a hole. An error is no way out: the leader would take the topic
// for a new one, and send all keys to partition 0. And a reader would wait for a record that is already there.
func TestLookupsWaitWhileThePacksAreAheadOfTheLog(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		end  func(s *store, publish func())
		want error
	}{
		"the log publishes": {end: func(s *store, publish func()) { publish(); s.Wake() }},
		"the log fails":     {end: func(s *store, _ func()) { s.Wake() }, want: catalog.ErrRestoring},
		"the node stops":    {end: func(s *store, _ func()) { s.Close() }, want: catalog.ErrRestoring},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s := openStore(t, record.TopicConfig{Keys: record.KeysHistory, Partitions: 2})
				s.putOneIn(1)
				written, idle := s.partition(0), s.partition(1)
				publish := s.stageDeletion(true)
				lookups := []func() error{
					func() error { _, err := s.Find(orders); return err },
					func() error { _, err := s.FindID(idle.ID); return err },
					func() error { _, err := s.FindForClient(orders); return err },
					func() error { _, err := s.Rows(orders); return err },
					func() error { _, err := s.List(); return err },
					func() error { _, err := s.Consumers.Find(record.Consumer{Topic: orders, Name: "reader"}); return err },
					func() error { _, err := s.historyOfA(written.ID); return err },
				}
				if test.want == nil { // otherwise it waits for the node's recovery
					lookups = append(lookups, func() error { _, err := s.Wait(t.Context(), idle, 0); return err })
				}
				results := make(chan error, len(lookups))
				for _, lookUp := range lookups {
					go func() { results <- lookUp() }()
				}
				synctest.Wait()
				require.Empty(t, results)

				test.end(s, publish)
				for range lookups {
					require.ErrorIs(t, <-results, test.want)
				}
			})
		})
	}
}
