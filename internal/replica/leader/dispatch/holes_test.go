package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// far takes several batches of holes, and too long for a reader that visits each offset.
const far = 10_000_000_000

// withHoles gives "orders" records at 0 and far+1, a tombstone at far, and holes in the log up to 2*far.
func withHoles(t *testing.T, test func(*testing.T, *leader)) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{Keys: record.KeysHistory}, Fields: record.SetsKeys}))
		hole := func(from, to record.Offset) {
			for part := range entry.Holes("orders", from, to) {
				require.Equal(t, machine.Accepted, l.appendPart(part))
			}
		}
		l.write(keyed("a"))
		hole(1, far)
		l.write(record.Tombstone([]byte("b"), 1), keyed("a"))
		hole(far+2, 2*far)
		test(t, l)
	})
}

func TestAQueuePassesHolesAndTombstones(t *testing.T) {
	for _, maxOpen := range []uint32{1, 10} {
		withHoles(t, func(t *testing.T, l *leader) {
			l.set(record.SetsByKey|record.SetsMaxOpen, record.QueueConfig{ByKey: true, MaxOpen: maxOpen})
			for from, want := range []record.Offset{0, far + 1} {
				list, more, err := l.d.Jobs(l.ctx, mail, record.Offset(from), 1)
				require.NoError(t, err)
				require.Equal(t, []any{want, from == 0}, []any{list[0].Offset, more})
			}
			for _, offset := range []record.Offset{5, far} {
				j, err := l.d.Job(l.ctx, mail, offset)
				require.NoError(t, err)
				require.Equal(t, dispatch.Job{Job: jobs.Job{Offset: offset, State: jobs.Finished}}, j)
			}
			_, err := l.d.Cancel(l.ctx, mail, []record.Offset{7}) // it splits a hole
			require.NoError(t, err)
			l.ack(dispatch.Done, l.receive(all, "0/1")[0], machine.Accepted)
			l.elect()
			l.ack(dispatch.Done, l.receive(all, fmt.Sprintf("%d/1", uint64(far+1)))[0], machine.Accepted)
			l.receive(all, "")
			require.Equal(t, record.Offset(2*far), l.state(mail).FirstOpen())
			require.Zero(t, l.state(mail).Skipped)
		})
	}
}

func TestAStandbyTakesNoHoleForAWaitingRecord(t *testing.T) {
	withHoles(t, func(t *testing.T, l *leader) {
		owner, err := l.d.Hold(l.ctx, alice, billing, "", true)
		require.NoError(t, err)
		defer owner.Release()
		var done string
		for _, offset := range []record.Offset{0, far, far + 1} {
			s, err := l.d.Next(l.ctx, alice, ask(billing, done, 0))
			require.NoError(t, err)
			require.Equal(t, offset+1, s.Done.Offset)
			done = s.Done.Token()
		}
		require.NoError(t, l.d.Commit(l.ctx, only(billing), done))
		standby := start(func() *dispatch.Hold {
			h, _ := l.d.TakeOver(l.ctx, alice, only(billing), "", time.Second)
			return h
		})
		advance(time.Minute)
		require.Empty(t, standby)
		l.fill(1)
		(<-standby).Release()
	})
}

func TestAQueueCountsOnlyTheHolesOfItsJobsAsLost(t *testing.T) {
	withHoles(t, func(t *testing.T, l *leader) {
		l.set(0, record.QueueConfig{}) // the first hole is older than the queue
		hole := func(from, to record.Offset) {
			for part := range entry.Holes("orders", from, to) {
				require.Equal(t, machine.Accepted, l.appendPart(part))
			}
		}
		_, err := l.d.Purge(l.ctx, mail, new(record.Offset(1)))
		require.NoError(t, err)
		l.ack(dispatch.Done, l.receive(all, fmt.Sprintf("%d/1", uint64(far+1)))[0], machine.Accepted)
		l.receive(all, "")
		hole(2*far, 2*far+3)
		l.write(record.Tombstone([]byte("c"), 1))
		hole(2*far+4, 3*far) // no tombstone follows, so compaction has not made it
		l.receive(all, "")
		require.Equal(t, record.Offset(3*far), l.state(mail).FirstOpen())
		require.EqualValues(t, 3, l.state(mail).Skipped)
	})
}
