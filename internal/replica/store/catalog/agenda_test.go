package catalog_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// withAgenda has the topics "b" and "a" with a cursor each, and "plain" without. None is due.
func withAgenda(t *testing.T, test func(n *node, a *catalog.Agenda, due func(...string))) {
	testutil.Bubble(t, func(t *testing.T) {
		n := open(t)
		n.apply(enableTables, write(1, "b", "a", "plain"), cursorOf("a"), cursorOf("b"))
		a := catalog.NewAgenda(n, catalog.WithCursors)
		due := func(want ...string) {
			t.Helper()
			require.Equal(t, fmt.Sprint(want), fmt.Sprint(a.Due(time.Now(), nil)))
			require.Empty(t, a.Due(time.Now(), nil))
		}
		due("b", "a")
		test(n, a, due)
	})
}

func cursorOf(topic string) []byte { return ensure(record.Consumer{Topic: topic, Name: "reader"}) }

func deletionOf(topic string) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Delete, Name: topic})
}

func TestAnAgendaHasTheChangesOfItsScope(t *testing.T) {
	withAgenda(t, func(n *node, _ *catalog.Agenda, due func(...string)) {
		n.apply(write(2, "a", "plain"), write(2, "a"))
		due("a")
		n.apply(write(3, "plain"))
		n.apply(cursorOf("plain"))
		due("plain")
		n.apply(deletionOf("plain"))
		due("plain")
		n.apply(entry.SetLowest(2))
		due("b", "a")
		n.Load(n.m)
		due("b", "a")
	})
}

func TestAVisitBeforeRecordsAreReadableIsRepeated(t *testing.T) {
	withAgenda(t, func(n *node, _ *catalog.Agenda, due func(...string)) {
		publish := n.stage(write(2, "a"))
		due("a")
		publish()
		n.Wake()
		due("a")
	})
}

func TestAnAgendaKeepsItsTimes(t *testing.T) {
	withAgenda(t, func(n *node, a *catalog.Agenda, due func(...string)) {
		for _, minutes := range []time.Duration{2, 1, 3} {
			a.At("a", time.Now().Add(minutes*time.Minute))
		}
		a.Again("b")
		due("b")
		time.Sleep(time.Minute)
		due("a")
		time.Sleep(10 * time.Minute)
		due()
		require.Len(n.t, a.Due(time.Now().Add(-time.Minute), nil), 2, "the clock has jumped back")
		due()
		time.Sleep(time.Hour)
		due("b", "a")
	})
}

func TestASlowLoopMissesNoChange(t *testing.T) {
	withAgenda(t, func(n *node, a *catalog.Agenda, _ func(...string)) {
		n.apply(deletionOf("a"))
		var fast catalog.Bookmark
		for range 70_000 {
			n.Stage(n.m, catalog.Update{Names: []string{"plain"}})
			_, fast, _ = n.ChangedSince(fast, catalog.WithQueues)
		}
		require.Equal(n.t, []string{"a", "b"}, a.Due(time.Now(), slices.Values([]string{"a"})))
	})
}

func TestGrowthAloneIsMeasuredLikeAllTopics(t *testing.T) {
	n := open(t)
	n.apply(enableTables)
	for i := range 40 {
		n.apply(write(1, fmt.Sprint("t", i)))
	}
	measure := func(packed *pack.Usage) string {
		require.True(t, n.Space.Measure(n.View(), packed))
		holder, _ := n.Space.Holder()
		bytes, _ := n.Space.Backlog()
		return fmt.Sprint(holder, " ", bytes)
	}
	packed := new(pack.Usage)
	measure(packed)
	rules := n.RulesVersion()
	for _, name := range []string{"t1", "new", "t1"} {
		n.apply(write(2, name))
		measure(packed)
	}
	require.Equal(t, "t1 86", measure(packed))
	require.Equal(t, "t1 86", measure(new(pack.Usage)))
	require.Equal(t, rules, n.RulesVersion())
	for _, deletion := range [][]byte{entry.SetLowest(1), deletionOf("t2")} {
		n.apply(deletion)
		require.Greater(t, n.RulesVersion(), rules)
		rules = n.RulesVersion()
	}
}

func TestDeadLettersAreDueWhenTheirTopicGainsOrLosesAQueue(t *testing.T) {
	n := open(t)
	letters := "jobs" + record.DeadSuffix
	queue := record.Consumer{Topic: "jobs", Name: "work", Queue: true}
	n.apply(enableTables, write(1, "jobs", letters))
	a := catalog.NewAgenda(n, catalog.WithLetters)
	a.Due(time.Now(), nil)

	n.apply(cursorOf("jobs"))
	require.Empty(t, a.Due(time.Now(), nil))
	n.apply(ensure(queue))
	require.Equal(t, []string{letters}, a.Due(time.Now(), nil))
	n.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Remove, Progress: entry.Progress{Consumer: queue, QueueConfig: record.DefaultQueueConfig()}}))
	require.Equal(t, []string{letters}, a.Due(time.Now(), nil))
}
