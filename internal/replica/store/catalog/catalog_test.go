package catalog_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// node is a catalog with its log and machine.
type node struct {
	*catalog.Catalog
	t   testing.TB
	log *commitlog.Log
	m   *machine.Machine

	touched map[record.Consumer]struct{} // by the last stage
}

func open(t testing.TB) *node { return openOn(t, memfs.New(), commitlog.DefaultCacheBytes) }

func openOn(t testing.TB, disk *memfs.FS, cacheBytes int64) *node {
	log, err := commitlog.Open(commitlog.Options{FS: disk, Dir: "log", SegmentBytes: 1 << 16, CacheBytes: cacheBytes})
	require.NoError(t, err)
	t.Cleanup(func() { log.Close() })
	return &node{catalog.New(log), t, log, machine.New(), nil}
}

// stage applies entries together, and returns the function that publishes their records.
func (n *node) stage(entries ...[]byte) (publish func()) {
	result := machine.Result{Touched: map[record.Consumer]struct{}{}}
	var u catalog.Update
	for _, data := range entries {
		index := n.m.Applied + 1
		if index > n.log.Last() {
			require.NoError(n.t, n.log.Append([]commitlog.Entry{{Index: index, Term: 1, Data: data}}))
		}
		_, err := n.m.Apply(index, 1, false, data, &result)
		require.NoError(n.t, err)
		if c, err := entry.DecodeControl(data); err == nil {
			u.Add(c)
		}
	}
	u.Accepted, n.touched = result.Accepted, result.Touched
	n.Stage(n.m, u)
	return func() { require.NoError(n.t, n.log.Publish(result.Accepted)) }
}

func (n *node) apply(entries ...[]byte) {
	n.stage(entries...)()
	n.Wake()
	n.Consumers.Show(n.m, n.touched)
}

func (n *node) find(name string) catalog.Topic {
	t, err := n.Find(name)
	require.NoError(n.t, err)
	return t
}

// tail waits for the next record of a topic.
func (n *node) tail(name string) <-chan error {
	t, done := n.find(name), make(chan error, 1)
	go func() {
		_, err := n.Wait(n.t.Context(), t, t.Next)
		done <- err
	}()
	synctest.Wait()
	return done
}

var enable = entry.SetLimits(entry.Limits{Max: 9})

// write returns an entry with one record for each topic. If no topic is given, the entry has a legacy batch.
func write(time int64, topics ...string) []byte {
	b, records := entry.Batch{Count: uint32(max(len(topics), 1)), Timestamp: time}, []byte{1, 'x'}
	if topics == nil {
		b.Legacy, topics = true, []string{record.DefaultTopic}
	}
	for _, name := range topics {
		b.Parts = append(b.Parts, record.Part{Topic: name, Count: 1, Records: records})
	}
	return entry.AppendParts(entry.BeginData(nil, 1), &b)
}

func change(op entry.Op, name string) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: op, Name: name})
}

// Before a backup, a follower waits until its count of Changes has reached the leader's. So a rewind must count only
// once it is visible, or the backup could miss it.
func TestARewindCountsAsAChangeOnceItIsVisible(t *testing.T) {
	n, name := open(t), record.Consumer{Topic: "a", Name: "c"}
	n.apply(enable, write(1, "a"))
	for _, next := range []record.Offset{1, 0} {
		before := n.Changes()
		n.stage(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Rewind, Progress: entry.Progress{Consumer: name, Next: next}}))()
		n.Wake()
		require.Equal(t, before, n.Changes())
		n.Consumers.Show(n.m, map[record.Consumer]struct{}{name: {}})
		require.Equal(t, before+1, n.Changes())
		require.Equal(t, next, n.Consumers.List()[0].Next)
	}
}

func TestRecordsOfAllTopicsAppearWhenTheLogPublishesThem(t *testing.T) {
	n := open(t)
	nextOffsets := func() map[string]record.Offset {
		list, err := n.List()
		require.NoError(t, err)
		nextOffsets := map[string]record.Offset{}
		for _, t := range list {
			nextOffsets[t.Name] = t.Next
		}
		return nextOffsets
	}
	n.apply(write(1))
	for _, want := range []map[string]record.Offset{{"default": 3, "a": 2}, {"default": 5, "a": 4}} {
		before := nextOffsets()
		publish := n.stage(write(2), enable, write(3, "a", "default", "a"))
		require.Equal(t, before, nextOffsets())
		publish()
		require.Equal(t, want, nextOffsets())
		n.Wake()
	}
}

func TestTheDefaultTopicKeepsItsOffsetsWhenTopicsAreEnabled(t *testing.T) {
	n := open(t)
	n.apply(write(10), write(20), enable, write(30, "a", "a"), write(40), write(50, "a", "default"), entry.SetLowest(1))
	topic, room := n.find("default"), func(n int) []byte { return make([]byte, n) }
	var positions []record.Position
	for offset := record.Offset(1); offset < topic.Next; {
		batches, err := n.Records.Read(topic, offset, 1<<20, room)
		require.NoError(t, err)
		for _, b := range batches {
			positions, offset = append(positions, b.Position), b.Next()
		}
	}
	require.Equal(t, []record.Position{1, 4, 6}, positions)
	for _, offset := range []record.Offset{0, 4} {
		_, err := n.Records.Read(topic, offset, 1, room)
		require.Equal(t, &commitlog.OutOfRangeError{Offset: uint64(offset), Lowest: 1, Next: 4}, err)
	}
	for time, want := range map[int64]record.Offset{5: 1, 20: 1, 25: 2, 45: 3, 55: 4} {
		offset, err := n.Records.OffsetAt(topic, time)
		require.NoError(t, err)
		require.Equal(t, want, offset, "at %d", time)
	}
}

func TestWaitReturnsOnlyForItsOwnTopic(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := open(t)
		defaultTail := n.tail("default")
		n.apply(enable, write(1, "a", "b", "c"))
		a, b, c := n.tail("a"), n.tail("b"), n.tail("c")
		n.apply(write(2, "a"), change(entry.Delete, "b"), change(entry.Create, "b"), write(3, "b", "b"))
		require.NoError(t, <-a)
		require.ErrorIs(t, <-b, catalog.ErrNotFound)
		synctest.Wait()
		require.Empty(t, defaultTail)
		n.apply(write(4))
		require.NoError(t, <-defaultTail)
		n.Close()
		require.ErrorIs(t, <-c, commitlog.ErrClosed)
	})
}

func TestWaitSurvivesAReplay(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		n := open(t)
		n.apply(enable, write(1, "a"))
		a := n.tail("a")
		require.NoError(t, n.log.Rewind(0))
		_, err := n.Find("a")
		require.ErrorIs(t, err, catalog.ErrRestoring)
		n.m = machine.New()
		n.Load(n.m)
		for _, data := range [][]byte{enable, write(1, "a"), write(2, "a")} {
			synctest.Wait()
			require.Empty(t, a)
			n.apply(data)
		}
		require.NoError(t, <-a)
	})
}

func TestNothingIsReadWithoutAStateOrBelowTheMinimumFormat(t *testing.T) {
	n := open(t)
	n.MinFormat = entry.FormatTables
	n.apply(write(1), enable, write(2, "a"))
	_, err := n.Find("default")
	require.ErrorIs(t, err, catalog.ErrRestoring)
	_, err = n.List()
	require.ErrorIs(t, err, catalog.ErrRestoring)

	n.apply(enableTables)
	topic, err := n.Find("default")
	require.NoError(t, err)
	require.EqualValues(t, 1, topic.Next)
	_, err = catalog.New(n.log).Find("default")
	require.ErrorIs(t, err, catalog.ErrRestoring)
}
