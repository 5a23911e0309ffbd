package dispatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAQueueSkipsHolesAndPlaceholdersButNoPin(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{KeepUnfinished: true, RetainSize: 999}, Fields: record.SetsKeepUnfinished | record.SetsRetainSize}))
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Ensure}))
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.BeginFill, Topic: "orders", To: entry.Boundary{Offset: 3001}}))
		l.fill(1)
		for hole := range entry.Holes("orders", 1, 3000) {
			require.Equal(t, machine.Accepted, l.appendPart(hole))
		}
		l.write(keyed(""), record.Placeholder, append(keyed("k"), record.Placeholder...))
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.EndFill, Topic: "orders"}))
		_, err := l.Mark(record.Mark{Consumer: mail, Epoch: l.state(mail).Epoch, Action: record.Skip, Offset: 3001})
		require.NoError(t, err)
		for _, want := range []record.Offset{0, 3000, 3002} {
			got, _, err := l.d.Receive(l.ctx, alice, mail, dispatch.ReceiveRequest{})
			require.NoError(t, err)
			require.Equal(t, want, got[0].Receipt.Offset)
		}
		require.EqualValues(t, 3000, l.state(mail).Skipped)
	})
}

func TestASweepEndsARestoredScheduledJobWithoutARecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.BeginFill, Topic: "orders", To: entry.Boundary{Offset: 2}}))
		l.write(record.Placeholder, keyed("k"))
		due := record.DueAt(time.Now().Add(time.Hour))
		page := jobs.Page{To: 2, Rows: []jobs.Job{{State: jobs.Scheduled, Time: due}, {Offset: 1, State: jobs.Scheduled, Time: due}}}
		progress := entry.Progress{Consumer: mail, QueueConfig: record.DefaultQueueConfig(), Next: 2}
		l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: progress}))
		l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Restore, Progress: progress, Pages: []jobs.Page{page}}))
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.EndFill, Topic: "orders"}))
		l.list("0:scheduled 1:scheduled")
		l.d.Sweep(l.ctx)
		l.list("1:scheduled")
		require.EqualValues(t, 1, l.state(mail).Skipped)
		require.NotZero(t, l.state(mail).LeasedAt, "the week after which it counts as abandoned has begun")
	})
}
