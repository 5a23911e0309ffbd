package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

func TestGroupsCommitWhileDisksAreLow(t *testing.T) {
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
			d.eventually(func() bool { return len(n.r.Topics().CursorsNamed("g")) == 1 }, "%s has the cursor", n.id)
		}
		_, err = d.leader().r.DeleteGroup(t.Context(), entry.GroupDeletion{Name: "g", Topics: []string{record.DefaultTopic}, WithGroup: true})
		require.NoError(t, err)
		require.Empty(t, d.leader().r.Topics().CursorsNamed("g"))
	})
}
