package catalog_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

var enableTables = entry.SetFormat(entry.FormatTables, entry.Limits{Max: 1 << 20, Cursors: 1 << 20, Queues: 1 << 20})

func ensure(name record.Consumer) []byte {
	p := entry.Progress{Consumer: name}
	if name.Queue {
		p.QueueConfig = record.DefaultQueueConfig()
	}
	return entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: p})
}

func TestIndexesAgreeWithTheMachine(t *testing.T) {
	n, rnd := open(t), rand.New(rand.NewPCG(1, 2))
	name := func() string { return fmt.Sprint("t", rnd.IntN(150)) }
	next := func() []byte {
		age, floor := time.Duration(1+rnd.IntN(2))*time.Hour, 1+record.Position(rnd.Uint64N(uint64(n.m.Next)+1))
		return [][]byte{
			write(1, name(), name()), change(entry.Create, name()), change(entry.Delete, name()),
			ensure(record.Consumer{Topic: name(), Name: name()}), ensure(record.Consumer{Topic: name(), Name: name(), Queue: true}),
			entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: name(), Config: record.TopicConfig{RetainAge: age}, Fields: record.SetsRetainAge}),
			entry.SetLowest(floor), entry.SetFloors([]entry.Floor{{Age: age, Position: floor}}),
		}[rnd.IntN(8)]
	}
	n.apply(enable)
	for round := range 300 {
		n.apply(next(), next(), next(), next())
		switch round {
		case 20:
			n.apply(entry.SetLowest(n.m.Next), enableTables)
		case 200:
			n.Load(n.m)
		}
		if round < 20 {
			continue // no node reads an older format
		}
		n.checkTopics(name()[:rnd.IntN(3)], name(), 1+round%100)
		n.checkConsumerCounts()
		n.checkFloors()
		from := record.Consumer{Topic: name(), Name: name(), Queue: round%2 == 0}
		want := slices.DeleteFunc(slices.Collect(n.m.Consumers()), func(c *machine.Consumer) bool { return c.Queue != from.Queue || c.Compare(from) < 0 })
		require.Equal(t, want, slices.AppendSeq(want[:0:0], n.Consumers.From(from)))
	}
	require.Greater(t, len(n.Consumers.List()), 70, "more than one step of an iterator")
}

func (n *node) checkTopics(prefix, after string, page int) {
	var want, got []machine.Topic
	filter := func(name string) bool { return !strings.HasSuffix(name, "3") }
	for t := range n.m.Topics() {
		if strings.HasPrefix(t.Name, prefix) && t.Name > after && filter(t.Name) {
			want = append(want, t)
		}
	}
	slices.SortFunc(want, func(a, b machine.Topic) int { return cmp.Compare(a.Name, b.Name) })
	for t, err := range n.TopicsAfter(prefix, after, page, filter) {
		require.NoError(n.t, err)
		byID, _ := n.FindID(t.ID)
		require.Equal(n.t, t, byID)
		got = append(got, t.Topic)
	}
	require.Equal(n.t, want, got)
}

func (n *node) checkConsumerCounts() {
	want := map[record.Consumer]int32{}
	for c := range n.m.Consumers() {
		want[record.Consumer{Topic: c.Topic, Queue: c.Queue}]++
	}
	for t := range n.m.Topics() {
		cursors, queues := n.Consumers.Count(t.Name)
		require.Equal(n.t, want[record.Consumer{Topic: t.Name}], cursors)
		require.Equal(n.t, want[record.Consumer{Topic: t.Name, Queue: true}], queues)
	}
}

func (n *node) checkFloors() {
	all := slices.SortedFunc(n.m.Topics(), func(a, b machine.Topic) int {
		return cmp.Or(cmp.Compare(b.Floor, a.Floor), cmp.Compare(a.Config.RetainAge, b.Config.RetainAge), cmp.Compare(b.ID, a.ID))
	})
	floors := map[time.Duration]record.Position{0: n.m.Next}
	for _, t := range all {
		if t.HasRecords() {
			floors[t.Config.RetainAge] = t.Floor
		}
	}
	require.Equal(n.t, floors, n.Floors())
	n.checkLargest()
}

func (n *node) checkLargest() {
	require.True(n.t, n.Space.Measure(n.View(), new(pack.Usage)))
	holder, _ := n.Space.Holder()
	var most, held, total uint64
	for t, err := range n.All() {
		require.NoError(n.t, err)
		e, err := n.Space.Extent(t)
		require.NoError(n.t, err)
		require.Equal(n.t, e.Bytes, e.Stored, "nothing is packed")
		most, total = max(most, e.Stored), total+e.Stored
		if t.Name == holder {
			held = e.Held
		}
	}
	backlog, _ := n.Space.Backlog()
	require.Equal(n.t, [2]uint64{most, total}, [2]uint64{held, backlog})
}

// BenchmarkManyTopics shows how the cost of frequent operations depends on the number of topics. Each topic has a record
// and a cursor.
func BenchmarkManyTopics(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for _, size := range []int{1000, 100_000} {
		n, created := open(b), 0
		add := func() {
			name := fmt.Sprint("topic-", created)
			created++
			n.apply(write(1, name), ensure(record.Consumer{Topic: name, Name: "reader"}))
		}
		n.apply(enableTables)
		for range size {
			add()
		}
		b.Run(fmt.Sprint("space/", size), func(b *testing.B) {
			for b.Loop() {
				n.Space.Measure(n.View(), new(pack.Usage))
			}
		})
		b.Run(fmt.Sprint("page/", size), func(b *testing.B) {
			for b.Loop() {
				for _, err := range n.TopicsAfter("topic-5", "", 100, func(string) bool { return true }) {
					require.NoError(b, err)
					break
				}
				for range n.Consumers.From(record.Consumer{Topic: "topic-5"}) {
					break
				}
			}
		})
		b.Run(fmt.Sprint("floors/", size), func(b *testing.B) {
			for b.Loop() {
				n.Floors()
				n.Space.Holder()
			}
		})
		b.Run(fmt.Sprint("replace/", size), func(b *testing.B) {
			for b.Loop() {
				n.apply(change(entry.Delete, fmt.Sprint("topic-", created-size)))
				add()
			}
			before := heap()
			m, err := machine.Decode(n.m.Encode())
			require.NoError(b, err)
			second := catalog.New(n.log)
			second.Load(m)
			b.ReportMetric((heap()-before)/float64(size), "B/topic+cursor")
			runtime.KeepAlive(m)
			runtime.KeepAlive(second)
		})
	}
}
