package machine

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// U4: the restore waits for open records, so their transactions must be able to finish. Nobody else may write.
func TestTheFenceOfARestoreLetsOpenTransactionsFinish(t *testing.T) {
	for format, want := range map[int]Verdict{entry.Format5: Restoring, entry.Format6: Accepted} {
		d := newTransacting(t)
		d.apply(entry.SetFormat(format, entry.Limits{Max: 99, PerMinute: 99, Cursors: 99}))
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "views", Config: record.TopicConfig{Partitions: 3}}))
		awaited := d.producer("awaited", 0)
		awaited.must(awaited.enrol("views:1"))
		awaited.must(awaited.produce("views:1"))
		other := d.producer("other", 0)
		other.must(other.enrol("a", "views:1"))
		other.must(other.produce("a"))

		d.apply(entry.ChangeMirror(entry.MirrorChange{
			Op: entry.Follow, Peer: "aaaaaaaa-0000-4000-8000-000000000001", Patterns: entry.Patterns{"views"}, Restore: entry.RestoreChange{IsSet: true},
		}))
		require.Equal(t, Restoring, other.enrol("views:2"))
		require.Equal(t, Restoring, other.produce("views:1"))
		require.Equal(t, want, awaited.produce("views:1"), "the transaction waits for the restore")
		require.Equal(t, want, awaited.enrol("views:2"), "the transaction waits for the restore")
		awaited.must(awaited.addOffset("views:1", 1))
		other.must(other.addOffset("views:2", 0))
		if want == Accepted {
			awaited.must(awaited.produce("views:2"))
			require.Equal(t, []string{"views:1"}, d.PendingPartitions("g"))
		} else {
			require.Empty(t, d.PendingPartitions("g"))
		}
		awaited.must(awaited.commit())
		require.Equal(t, Restoring, awaited.enrol("views:1"), "the restore may be saving the topic by now")
	}
}
