package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestGroupsCommitWhileDisksAreLow(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		d.produce([16]byte{1}, 0, "first")
		for _, n := range d.up() {
			d.setFree(n, diskReserve/3)
		}
		time.Sleep(5 * time.Second) // a leader may hand over before it knows that all disks are low
		for _, n := range d.up() {
			require.NoError(t, n.r.SpendLastRecords())
		}
		d.requireRefused(d.up()...)

		commit := entry.GroupCommit{Group: "g", Generation: -1, Offsets: []entry.GroupOffset{{Topic: record.DefaultTopic}}}
		verdicts, err := d.leader().r.CommitOffsets(t.Context(), commit)
		require.NoError(t, err)
		require.Equal(t, []machine.Verdict{machine.Accepted}, verdicts)
		for _, n := range d.up() {
			d.eventually(func() bool { return len(n.r.Topics().Consumers.CursorsNamed("g")) == 1 }, "%s has the cursor", n.id)
		}
		_, err = d.leader().r.DeleteGroup(t.Context(), entry.GroupDeletion{Name: "g", Topics: []string{record.DefaultTopic}, WithGroup: true})
		require.NoError(t, err)
		require.Empty(t, d.leader().r.Topics().Consumers.CursorsNamed("g"))
	})
}

// A restore brings a group's cursors without the group.
func TestDeletingARestoredGroupSparesANativeCursor(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		r := d.leader().r
		restore := func(name string, k entry.Committed) {
			cursor := entry.Progress{Consumer: record.Consumer{Topic: record.DefaultTopic, Name: name}, Committed: k}
			require.NoError(t, r.ProposeEntry(t.Context(), entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: cursor})))
		}
		restore("kafkas", entry.Committed{IsCreator: true, IsLast: true})
		restore("overtaken", entry.Committed{IsCreator: true})
		for name, left := range map[string]int{"kafkas": 0, "overtaken": 1} {
			_, err := r.DeleteGroup(t.Context(), entry.GroupDeletion{Name: name, Topics: []string{record.DefaultTopic}, WithGroup: true})
			require.NoError(t, err)
			require.Len(t, r.Topics().Consumers.CursorsNamed(name), left)
		}
	})
}
