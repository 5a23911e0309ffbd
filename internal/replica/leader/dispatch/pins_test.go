package dispatch_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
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
