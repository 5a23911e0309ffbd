package dispatch_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// withTicks runs a test from midnight on, with a queue "mail" that ticks every minute.
func withTicks(t *testing.T, test func(t *testing.T, l *leader)) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.setCron("* * * * *")
		test(t, l)
	})
}

func (l *leader) setCron(text string) { l.set(record.SetsCron, record.QueueConfig{Cron: text}) }

func (l *leader) setPaused(isPaused bool) {
	l.set(record.SetsPaused, record.QueueConfig{Paused: isPaused})
}

// tickAfter requires the times of day of the jobs that "mail" has after d. It gives them up, which must end no series.
func (l *leader) tickAfter(d time.Duration, want string) {
	l.t.Helper()
	advance(d)
	_, err := l.d.Tick(l.ctx)
	require.NoError(l.t, err)
	deliveries, _, err := l.d.Receive(l.ctx, alice, mail, all)
	require.NoError(l.t, err)
	var got []string
	for _, d := range deliveries {
		var rec logv1.Record
		require.NoError(l.t, proto.Unmarshal(d.Record, &rec))
		at, err := time.Parse(time.RFC3339, string(rec.GetValue()))
		require.NoError(l.t, err)
		got = append(got, at.Format(time.TimeOnly))
		l.ack(dispatch.GiveUp, d.Receipt.Token(), machine.Accepted)
	}
	require.Equal(l.t, want, strings.Join(got, " "))
}

func TestASeriesOfTicks(t *testing.T) {
	withTicks(t, func(t *testing.T, l *leader) {
		l.tickAfter(59*time.Second, "")
		l.tickAfter(time.Second, "00:01:00")
		l.elect()
		l.tickAfter(0, "")
		advance(time.Hour)
		l.setCron("* * * * *")
		l.tickAfter(time.Second, "01:01:00")

		l.setPaused(true)
		l.tickAfter(time.Hour, "")
		_, hasNext := dispatch.NextTick(l.state(mail))
		require.False(t, hasNext)
		l.setPaused(false)
		l.tickAfter(time.Minute, "02:02:00")

		advance(time.Hour)
		l.setCron("@every 10s")
		l.tickAfter(0, "")
		l.tickAfter(25*time.Second, "03:02:21")
		next, _ := dispatch.NextTick(l.state(mail))
		require.Equal(t, 5*time.Second, time.Until(next))
		l.set(record.SetsCron|record.SetsCronZone, record.QueueConfig{Cron: "@daily", CronZone: "Asia/Kolkata"})
		l.tickAfter(24*time.Hour, "18:30:00")
		l.setCron("")
		l.tickAfter(24*time.Hour, "")

		others, _, err := l.d.Receive(l.ctx, alice, record.Consumer{Topic: "orders", Name: "other", Queue: true}, all)
		require.NoError(t, err)
		require.Empty(t, others)
	})
}

// withholdingRaft keeps a part for the test to commit, and reports a failure.
type withholdingRaft struct {
	*leader
	part record.Part
}

func (w *withholdingRaft) Append(p record.Part) (dispatch.Proposal, error) {
	w.part = p
	return nil, errDeposed
}

func TestALateTickIsRefused(t *testing.T) {
	for name, meanwhile := range map[string]func(*leader){
		"another leader's tick": func(l *leader) { l.tickAfter(0, "00:01:00") },
		"a new expression":      func(l *leader) { l.setCron("@daily") },
		"a new zone":            func(l *leader) { l.set(record.SetsCronZone, record.QueueConfig{CronZone: "Asia/Tokyo"}) },
		"the end of the series": func(l *leader) { l.setCron("") },
		"a pause":               func(l *leader) { l.setPaused(true) },
	} {
		withTicks(t, func(t *testing.T, l *leader) {
			raft := &withholdingRaft{leader: l}
			former := dispatch.New(raft, l.topics)
			former.Lead(l.term)
			advance(time.Minute)
			_, err := former.Tick(l.ctx)
			require.ErrorIs(t, err, errDeposed)
			meanwhile(l)
			l.elect()
			require.Equal(t, machine.Stale, l.appendPart(raft.part), "a tick was appended that the queue does not owe, after %s", name)
		})
	}
}

func TestATickWaitsWhileItCannotBeAppended(t *testing.T) {
	withTicks(t, func(t *testing.T, l *leader) {
		tickWithoutEntry := func() error {
			advance(time.Minute)
			before := l.m.Applied
			_, err := l.d.Tick(l.ctx)
			require.Equal(t, before, l.m.Applied)
			return err
		}
		l.fail(nil, errFull)
		require.ErrorIs(t, tickWithoutEntry(), errFull)
		l.fail(nil, nil)
		l.tickAfter(0, "00:01:00")

		kept := record.TopicConfig{KeepUnfinished: true, RetainSize: 1 << 20}
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: kept, Fields: kept.NonZero()}))
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.SetFull, Topic: "orders", Config: kept}))
		require.ErrorContains(t, tickWithoutEntry(), "the topic is full")
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.ClearFull, Topic: "orders"}))
		l.tickAfter(0, "00:02:00")

		link := entry.MirrorChange{Op: entry.Seal, Peer: "aaaaaaaa-0000-4000-8000-000000000001", Patterns: []string{"orders"}}
		require.Equal(t, machine.Accepted, l.apply(entry.ChangeMirror(link)).Change)
		require.NoError(t, tickWithoutEntry())
	})
}

func TestTicksSurviveAWrongClock(t *testing.T) {
	withTicks(t, func(_ *testing.T, l *leader) {
		ahead := 30 * time.Second
		l.d.Clock = clock.Unguarded(func() time.Time { return time.Now().Add(ahead) })
		l.tickAfter(30*time.Second, "00:01:00")
		ahead = 0
		l.tickAfter(0, "")
		l.tickAfter(30*time.Second, "") // a small step back repeats nothing
		ahead = 10 * time.Hour
		l.tickAfter(0, "10:01:00")
		ahead = 0
		l.tickAfter(0, "")
		l.tickAfter(time.Minute, "00:02:00")
	})
}

func TestAZoneThatTheLeaderLacksStopsNoOtherQueue(t *testing.T) {
	withTicks(t, func(t *testing.T, l *leader) {
		other := entry.Progress{Consumer: record.Consumer{Topic: "orders", Name: "a", Queue: true}, QueueConfig: l.state(mail).QueueConfig}
		other.CronZone = "Mars/Olympus"
		l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: other}))
		advance(time.Minute)
		_, err := l.d.Tick(l.ctx)
		require.ErrorContains(t, err, "Mars/Olympus")
		l.receive(all, "0/1")
	})
}

func TestWithSkipOverlapATickWaitsForTheJobBeforeIt(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsCron|record.SetsSkipOverlap|record.SetsLease, record.QueueConfig{Cron: "* * * * *", SkipOverlap: true, Lease: record.MaxLease})
		pass := func(minutes int) {
			for range minutes {
				advance(time.Minute)
				_, err := l.d.Tick(l.ctx)
				require.NoError(t, err)
			}
		}
		pass(3) // without a worker
		running := l.receive(all, "0/1")[0]
		pass(3)
		l.elect()
		pass(1)
		l.receive(all, "")
		l.ack(dispatch.Retry, running, machine.Accepted)
		pass(1)
		running = l.receive(all, "0/2")[0]

		l.fill(1)
		l.receive(all, "1/1") // an ordinary job holds back no tick
		l.ack(dispatch.Done, running, machine.Accepted)
		l.tickAfter(0, "00:08:00")
		l.tickAfter(time.Minute, "00:09:00") // nor does a dead one

		pass(2)
		l.receive(all, "4/1")
		l.set(record.SetsSkipOverlap, record.QueueConfig{})
		require.Zero(t, l.state(mail).TickEnd)
		pass(2)
		l.receive(all, "5/1 6/1")
	})
}
