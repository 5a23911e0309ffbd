package catalog_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

func openForCuts(t *testing.T, partitions uint32, keys record.KeyMode) *store {
	return openStore(t, record.TopicConfig{Partitions: partitions, Keys: keys})
}

func tombstoneOf(key string) []byte { return record.Tombstone([]byte(key), 1) }

// checkedTrim returns the entry that the leader would make now to delete a partition's records below an offset.
func (s *store) checkedTrim(partition int, before record.Offset) []byte {
	t := s.partition(partition)
	floor := t.PositionAfter
	if before < t.Next {
		var err error
		floor, _, err = s.Records.Locate(t, before)
		require.NoError(s.t, err)
	}
	check, err := s.Keys.CheckCuts(s.t.Context(), orders, map[uint64]record.Position{t.ID: floor}, time.Time{})
	require.NoError(s.t, err)
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: t.Name, First: before, Floor: floor, Checked: check})
}

// doubtsIn returns a partition's DoubtfulBefore and RevivedBefore.
func (s *store) doubtsIn(partition int) [2]record.Offset {
	t := s.partition(partition)
	doubtful, err := s.Keys.DoubtfulBefore(t)
	require.NoError(s.t, err)
	return [2]record.Offset{doubtful, t.Keys.Partition.RevivedBefore}
}

// K4, K5
func TestACutRaisesDoubtsOnlyForKeysThatLoseTheirNewestRecord(t *testing.T) {
	t.Parallel()
	type write struct {
		partition int
		rec       []byte
	}
	for name, c := range map[string]struct {
		later []write // they follow the values of ann, bob and cy in partition 0
		want  [2]record.Offset
	}{
		"other keys":                {[]write{{1, value("dan", 1)}, {1, tombstoneOf("eve")}}, [2]record.Offset{}},
		"a value":                   {[]write{{1, value("bob", 1)}}, [2]record.Offset{2, 0}},
		"a tombstone":               {[]write{{1, tombstoneOf("ann")}, {1, value("bob", 1)}}, [2]record.Offset{2, 1}},
		"a later value stays":       {[]write{{1, tombstoneOf("bob")}, {2, value("bob", 1)}}, [2]record.Offset{}},
		"an older tombstone stays":  {[]write{{2, tombstoneOf("bob")}, {1, value("bob", 1)}}, [2]record.Offset{}},
		"a tombstone and its value": {[]write{{1, tombstoneOf("bob")}, {1, value("bob", 1)}}, [2]record.Offset{2, 0}},
	} {
		for _, isPacked := range []bool{false, true} {
			s := openForCuts(t, 3, record.KeysHistory)
			s.put(0, value("ann", 1), value("bob", 1), value("cy", 1))
			for _, w := range c.later {
				s.put(w.partition, w.rec)
			}
			if isPacked {
				s.flush()
			}
			s.do(s.checkedTrim(1, s.partition(1).Next))
			require.Equal(t, c.want, s.doubtsIn(0), "%s, packed: %t", name, isPacked)
		}
	}
}

func TestOfTwoCutsThatRelyOnEachOtherOnlyTheFirstApplies(t *testing.T) {
	t.Parallel()
	s := openForCuts(t, 3, record.KeysHistory)
	s.put(0, value("ann", 1))
	s.put(1, tombstoneOf("ann"))
	s.put(2, tombstoneOf("ann"))
	first, second := s.checkedTrim(1, 1), s.checkedTrim(2, 1)
	s.put(0, value("bob", 1)) // a write outdates no check
	s.do(first, second)
	require.False(t, new(s.partition(1)).HasRecords())
	require.True(t, new(s.partition(2)).HasRecords())
	require.Zero(t, s.doubtsIn(0))
	s.do(s.checkedTrim(2, 1))
	require.Equal(t, [2]record.Offset{1, 1}, s.doubtsIn(0))
}

func TestTheCutsOfOneCheckApplyTogether(t *testing.T) {
	t.Parallel()
	s := openForCuts(t, 2, record.KeysHistory)
	s.put(0, value("ann", 1))
	s.put(1, tombstoneOf("ann"))
	rows := []catalog.Topic{s.partition(0), s.partition(1)}
	check, err := s.Keys.CheckCuts(t.Context(), orders, map[uint64]record.Position{rows[0].ID: 2, rows[1].ID: 2}, time.Time{})
	require.NoError(t, err)
	require.Empty(t, check.Doubts, "the value goes too")

	cuts := []entry.Cut{{Topic: rows[0].ID, Floor: 2}, {Topic: rows[1].ID, Floor: 2, Config: rows[1].Config}}
	s.do(entry.CutCheckedTopics(cuts, []entry.CutCheck{*check}))
	require.True(t, new(s.partition(1)).HasRecords(), "the other cut has outdated settings")
	cuts[0].Config = rows[0].Config
	s.do(entry.CutCheckedTopics(cuts, []entry.CutCheck{*check}))
	require.False(t, new(s.partition(1)).HasRecords())
}

func TestACutWithoutAnIndexAssumesThatEveryKeyIsAffected(t *testing.T) {
	t.Parallel()
	s := openForCuts(t, 2, record.NoKeys)
	s.put(0, value("ann", 1), value("bob", 1))
	s.put(1, value("cy", 1))
	s.flush()
	config := record.TopicConfig{Keys: record.KeysHistory}
	s.do(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: orders, Config: config, Fields: config.NonZero()}))
	s.do(s.checkedTrim(1, 1))
	require.Equal(t, [2]record.Offset{2, 0}, s.doubtsIn(0), "the partition has had no tombstone")

	s.put(1, tombstoneOf("dan"))
	s.put(0, value("eve", 1))
	s.do(s.checkedTrim(1, 2))
	require.Equal(t, [2]record.Offset{2, 2}, s.doubtsIn(0))
}

func TestACutOfTooManyKeysStillLooksUpItsTombstones(t *testing.T) {
	t.Parallel()
	const partitions, limit = 250, 4000 // a million lookups
	s := openForCuts(t, partitions, record.KeysHistory)
	many := func(prefix string) (values [][]byte) {
		for i := range limit + 1 {
			values = append(values, value(fmt.Sprint(prefix, i), 1))
		}
		return values
	}
	s.put(0, value("ann", 1))
	s.put(1, many("a")...)
	for partition := 2; partition < partitions; partition++ {
		s.put(partition, value("other", 1))
	}
	s.do(s.checkedTrim(1, limit+1))
	require.Zero(t, s.doubtsIn(0), "the older records have few keys")

	s.put(0, many("b")...)
	s.put(1, append(many("c"), tombstoneOf("ann"))...)
	s.do(s.checkedTrim(1, s.partition(1).Next))
	require.Equal(t, [2]record.Offset{limit + 2, 1}, s.doubtsIn(0))
}

// K4, K5
func TestRandomCutsRefuseExactlyTheOutdatedValues(t *testing.T) {
	t.Parallel()
	type written struct {
		record.Batch
		key                 string
		partition           int
		isTombstone, isGone bool
	}
	refusals := 0
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		mode := []record.KeyMode{record.KeysHistory, record.KeysNewest}[seed%2]
		s := openForCuts(t, 4, mode)
		var all []*written
		var late [][]byte // entries that were checked at an earlier step
		for range 60 {
			partition := random.IntN(4)
			p := s.partition(partition)
			lowest, err := s.Records.Lowest(p)
			require.NoError(t, err)
			switch n := random.IntN(20); {
			case n == 0:
				s.flush()
			case n < 6 && lowest < p.Next:
				late = append(late, s.checkedTrim(partition, lowest+1+record.Offset(random.Uint64N(uint64(p.Next-lowest)))))
			case n < 10:
				s.do(late...)
				late = nil
			default:
				w := &written{key: fmt.Sprint(random.IntN(4)), partition: partition, isTombstone: random.IntN(3) == 0}
				rec := value(w.key, 1)
				if w.isTombstone {
					rec = tombstoneOf(w.key)
				}
				w.Batch = record.Batch{First: p.Next, Position: s.m.Next, Count: 1, Records: record.AppendToBatch(nil, rec)}
				s.put(partition, rec)
				all = append(all, w)
			}

			newest, newestLeft := map[string]*written{}, map[string]*written{}
			for _, w := range all {
				w.isGone = w.Position < s.partition(w.partition).Floor
				newest[w.key] = w
				if !w.isGone {
					newestLeft[w.key] = w
				}
			}
			for key, w := range newestLeft {
				page, readErr := s.Keys.ReadNewestOfAll(s.partition(0).ID, [][]byte{[]byte(key)}, 0)
				switch {
				case w.isTombstone:
					require.NoError(t, readErr, "seed %d", seed)
					require.Zero(t, page.Records[0].Count, "seed %d", seed)
				case w != newest[key]:
					refusals++
					require.ErrorAs(t, readErr, new(*catalog.DoubtfulKeyError), "seed %d", seed)
				default:
					require.NoError(t, readErr, "seed %d: key %s has its newest record", seed, key)
				}
			}

			// A reader that has got a key's last record must have got the newest. It may lack only values that were replaced.
			isOutdated := func(key string) bool { return newestLeft[key] != newest[key] && !newestLeft[key].isTombstone }
			left := slices.DeleteFunc(slices.Clone(all), func(w *written) bool { return w.isGone })
			isBackward := random.IntN(2) == 0
			if isBackward {
				slices.Reverse(left)
			}
			got, err := s.positionsOf(whole(isBackward), 1+random.IntN(500))
			for _, w := range left {
				if len(got) > 0 && got[0] == w.Position {
					require.False(t, isOutdated(w.key) && w == newestLeft[w.key], "seed %d: key %s ends with an old value", seed, w.key)
					got = got[1:]
					continue
				}
				require.True(t, isOutdated(w.key) && !w.isTombstone, "seed %d: position %d is missing: %v", seed, w.Position, err)
				if mode == record.KeysHistory {
					require.ErrorAs(t, err, new(*catalog.RevivedKeyError), "seed %d", seed)
					err = nil
					break
				}
			}
			require.NoError(t, err, "seed %d", seed)
			require.Empty(t, got, "seed %d", seed)
		}
	}
	require.Positive(t, refusals)
}

// positionsOf returns the positions that readers get up to the end or an error. A new reader continues after each page.
func (s *store) positionsOf(q catalog.Query, pageBytes int) (positions []record.Position, _ error) {
	for r := s.reader(q); ; r = s.resume(q, r) {
		page, err := s.page(r, pageBytes)
		if len(page) == 0 {
			return positions, err
		}
		for _, b := range page {
			for i := range record.Position(b.Count) {
				if q.Backward {
					i = record.Position(b.Count) - 1 - i
				}
				positions = append(positions, b.Position+i)
			}
		}
	}
}

// K5
func TestAReaderLeavesOutOnlyValuesThatAreReplacedForCertain(t *testing.T) {
	t.Parallel()
	checked := func(s *store) { s.do(s.checkedTrim(1, 1)) }
	for name, c := range map[string]struct {
		keys              record.KeyMode
		cut               func(*store)
		forward, backward []record.Position
		stops             bool
	}{
		"newest":           {record.KeysNewest, checked, []record.Position{1, 3, 5}, []record.Position{5, 3, 1}, false},
		"history":          {record.KeysHistory, checked, []record.Position{0, 1}, []record.Position{5, 3}, true},
		"an unchecked cut": {record.KeysNewest, func(s *store) { s.trim(1, 1) }, []record.Position{0}, []record.Position{5}, true},
		"written again": {record.KeysHistory, func(s *store) { checked(s); s.put(1, value("ann", 1)) },
			[]record.Position{0, 1, 2, 3, 5, 6}, []record.Position{6, 5, 3, 2, 1, 0}, false},
	} {
		s := openForCuts(t, 2, c.keys)
		s.put(0, value("ann", 1), value("bob", 1), value("ann", 1), value("cy", 1))
		s.put(1, value("ann", 1), value("dan", 1))
		c.cut(s)
		for isBackward, want := range map[bool][]record.Position{false: c.forward, true: c.backward} {
			got, err := s.positionsOf(whole(isBackward), 1<<20)
			require.Equal(t, want, got, name)
			if c.stops {
				require.ErrorAs(t, err, new(*catalog.RevivedKeyError), name)
			} else {
				require.NoError(t, err, name)
			}
		}
	}
}

func TestAReaderHidesNoValueBetweenTooManyDoubts(t *testing.T) {
	t.Parallel()
	s := openForCuts(t, 2, record.KeysNewest)
	var old, replacing [][]byte
	for i := range entry.MaxDoubtRanges + 1 {
		old = append(old, value(fmt.Sprint("live", i), 1), value(fmt.Sprint(i), 1))
		replacing = append(replacing, value(fmt.Sprint(i), 1))
	}
	s.put(0, old...)
	s.put(1, replacing...)
	for _, before := range []record.Offset{1000, entry.MaxDoubtRanges + 1} {
		s.do(s.checkedTrim(1, before))
		_, err := s.positionsOf(whole(false), 1<<20)
		require.Equal(t, before > entry.MaxDoubtRanges, err != nil, "%v", err)
	}
}
