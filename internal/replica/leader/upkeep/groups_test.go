package upkeep

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	formerCluster = "11111111-1111-4111-8111-111111111111"
	otherCluster  = "22222222-2222-4222-8222-222222222222"
)

type emptyLog struct{ catalog.Log }

func (emptyLog) Visible() uint64 { return 0 }

// groupLeader is a lead.Node with the empty topics a, b and c. It is the only voter.
type groupLeader struct {
	t      *testing.T
	topics *catalog.Catalog
	guard  *clock.Guard
	isRead atomic.Bool // a native client reads every cursor

	mu   sync.Mutex
	m    *machine.Machine
	skew time.Duration
}

func withGroupLeader(t *testing.T, test func(*groupLeader)) {
	testutil.Bubble(t, func(t *testing.T) {
		l := &groupLeader{t: t, m: machine.New(), topics: catalog.New(emptyLog{})}
		l.guard = clock.New(clock.Config{ID: "n1", Wall: func() time.Time { return time.Now().Add(l.jump(0)) }})
		l.guard.SetCluster([]string{"n1"}, true)
		l.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: 9, Cursors: 9}))
		for _, name := range []string{"a", "b", "c"} {
			l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: name}))
		}
		hasReader := func(*machine.Consumer) bool { return l.isRead.Load() }
		go Groups{HasSpace: func() bool { return true }, HasReader: hasReader, Logger: hclog.NewNullLogger()}.Run(t.Context(), l)
		time.Sleep(time.Minute) // so that the test acts between the rounds
		test(l)
	})
}

func (*groupLeader) Term() (uint64, bool)                  { return 1, true }
func (*groupLeader) Confirm(context.Context, uint64) error { return nil }
func (l *groupLeader) Catalog() *catalog.Catalog           { return l.topics }
func (l *groupLeader) Now() clock.Time                     { return l.guard.Read() }

func (l *groupLeader) Propose(_ context.Context, data []byte, _ string) (machine.Verdict, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var result machine.Result
	_, err := l.m.Apply(l.m.Applied+1, 1, false, data, &result)
	l.topics.Load(l.m)
	return result.Change, err
}

func (l *groupLeader) jump(by time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.skew += by
	return l.skew
}

func (l *groupLeader) apply(data []byte) {
	v, err := l.Propose(l.t.Context(), data, "")
	require.NoError(l.t, err)
	require.Equal(l.t, machine.Accepted, v)
}

func (l *groupLeader) commit(topics ...string) {
	c := entry.GroupCommit{Group: "g", Generation: -1, Time: l.Now().Stamp.UnixNano()}
	for _, topic := range topics {
		c.Offsets = append(c.Offsets, entry.GroupOffset{Topic: topic, MayAdopt: true})
	}
	l.apply(entry.AppendGroupCommit(entry.BeginData(nil, 1), &c))
}

func (l *groupLeader) change(c entry.GroupChange) {
	g, _, _ := l.topics.Consumers.Group("g")
	c.Name = "g"
	c.Version = g.Version
	c.Time = l.Now().Stamp.UnixNano()
	l.apply(entry.ChangeGroup(c))
}

func (l *groupLeader) rewind(topic string) {
	l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Rewind, Progress: entry.Progress{Consumer: record.Consumer{Topic: topic, Name: "g"}}}))
}

// after waits, and checks the topics of the group's cursors.
func (l *groupLeader) after(wait time.Duration, want string) {
	l.t.Helper()
	time.Sleep(wait)
	var topics string
	for _, c := range l.topics.Consumers.CursorsNamed("g") {
		topics += c.Topic
	}
	require.Equal(l.t, want, topics)
}

func TestOnlyCursorsThatAGroupHasCreatedAndMovedLastExpire(t *testing.T) {
	withGroupLeader(t, func(l *groupLeader) {
		l.rewind("a")
		l.commit("a", "b", "c")
		l.rewind("b")
		l.after(groupAge, "abc")
		l.after(time.Hour, "ab")
		l.after(2*groupAge, "ab")
	})
}

func TestACursorThatIsNativeInOnePartitionExpiresInNone(t *testing.T) {
	withGroupLeader(t, func(l *groupLeader) {
		l.commit("a", "b")
		l.rewind("a")
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "a", Config: record.TopicConfig{Partitions: 2}, Fields: record.SetsPartitions}))
		l.commit("a:1")
		l.after(groupAge+time.Hour, "aa:1")
		l.after(2*groupAge, "aa:1")
		l.commit("a") // the group takes it back
		l.after(groupAge+time.Hour, "")
	})
}

func TestACursorDoesNotExpireUnderANativeReader(t *testing.T) {
	withGroupLeader(t, func(l *groupLeader) {
		l.commit("a")
		l.isRead.Store(true)
		l.after(2*groupAge, "a")
		l.isRead.Store(false)
		l.after(time.Hour, "")
	})
}

func TestAGroupWithoutCursorsGoesSoon(t *testing.T) {
	withGroupLeader(t, func(l *groupLeader) {
		l.change(entry.GroupChange{})
		for _, want := range []bool{true, false} {
			time.Sleep(unusedGroupAge)
			_, exists, _ := l.topics.Consumers.Group("g")
			require.Equal(l.t, want, exists)
		}
	})
}

func TestAGroupExpiresAWeekAfterEachOfTheseEvents(t *testing.T) {
	restored := entry.Progress{Consumer: record.Consumer{Topic: "a", Name: "g"}, Committed: entry.Committed{IsCreator: true, IsLast: true}}
	link := func(op entry.MirrorOp) []byte {
		return entry.ChangeMirror(entry.MirrorChange{Op: op, Peer: otherCluster, Patterns: []string{"a"}})
	}
	follow := func(l *groupLeader, wait time.Duration) {
		l.commit("a")
		l.apply(link(entry.Follow))
		l.apply(entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: otherCluster, Bindings: []entry.Binding{{Name: "a", SourceID: 7}}}))
		time.Sleep(wait)
		l.apply(link(entry.Promote))
	}
	for name, event := range map[string]func(*groupLeader){
		"a repeated commit": func(l *groupLeader) {
			l.commit("a")
			time.Sleep(groupAge)
			l.commit("a")
		},
		"the last member leaves": func(l *groupLeader) {
			l.commit("a")
			l.change(entry.GroupChange{Put: []entry.Member{{ID: "x"}}})
			time.Sleep(2 * groupAge)
			l.change(entry.GroupChange{Remove: []string{"x"}})
		},
		"the clock jumps ahead": func(l *groupLeader) {
			l.commit("a")
			l.jump(50 * groupAge)
		},
		"a commit while the clock is behind": func(l *groupLeader) {
			l.jump(-50 * groupAge)
			l.commit("a")
			l.jump(50 * groupAge)
		},
		"an import": func(l *groupLeader) {
			l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: restored, Time: 1}))
		},
		"a rebuild": func(l *groupLeader) {
			l.commit("a")
			time.Sleep(groupAge)
			l.apply(entry.ReplaceCluster(formerCluster, otherCluster))
		},
		"an early promotion": func(l *groupLeader) { follow(l, groupAge) },
		"a late promotion":   func(l *groupLeader) { follow(l, 2*groupAge) },
	} {
		t.Run(name, func(t *testing.T) {
			withGroupLeader(t, func(l *groupLeader) {
				event(l)
				l.after(groupAge, "a")
				l.after(time.Hour, "")
			})
		})
	}
}
