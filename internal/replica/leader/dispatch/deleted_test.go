package dispatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Q14
func TestNoWorkerCreatesADeletedQueue(t *testing.T) {
	for _, partitions := range []uint32{1, 3} {
		withWholeQueue(t, partitions, func(t *testing.T, l wholeLeader) {
			l.addTo(0)
			l.report(dispatch.Done, l.take(anyJob, "0/0")...)
			_, err := l.d.ChangeAll(l.ctx, alice, mail, dispatch.Change{Op: entry.Remove})
			require.NoError(t, err)
			requireDeleted := func() {
				_, _, err := l.d.ReceiveAny(l.ctx, alice, mail, anyJob)
				l.requireRefused(machine.NoConsumer, err)
				_, _, err = l.d.Receive(l.ctx, alice, mailIn(int(partitions)-1), anyJob)
				l.requireRefused(machine.NoConsumer, err)
			}
			requireDeleted()
			advance(400 * 24 * time.Hour)
			l.elect()
			requireDeleted()

			got, _, err := l.d.ReceiveAny(l.ctx, alice, record.Consumer{Topic: "orders", Name: "crm", Queue: true}, anyJob)
			require.NoError(t, err)
			require.Len(t, got, 1, "other names are free")

			_, err = l.d.ChangeAll(l.ctx, alice, mail, dispatch.Change{Op: entry.Ensure})
			require.NoError(t, err)
			require.Equal(t, machine.Accepted, l.growTo(4))
			l.addTo(3)
			l.take(anyJob, "0/0", "3/0")
		})
	}
}

func TestANewTopicHasNoDeletedQueues(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Remove}))
		l.changeTopic(entry.Delete, "orders")
		l.changeTopic(entry.Create, "orders")
		l.fill(1)
		l.receive(all, "0/1")
	})
}
