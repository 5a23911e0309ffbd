package machine

import (
	"testing"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAWholeChangeAddsNoCursorToAGroupWithMembers(t *testing.T) {
	d := newGrouping(t)
	d.is(Accepted, entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "a", Config: record.TopicConfig{Partitions: 2}, Fields: record.SetsPartitions}))
	d.is(Accepted, d.change(entry.GroupStable, 1, joining(entry.Member{ID: "x"})))
	d.is(Accepted, d.commitBy("x", 1, 1))
	ensure := entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: groupCursor}, IsWhole: true})
	d.is(GroupNotEmpty, ensure)
	d.is(Accepted, d.change(entry.GroupPreparing, 1, leaving("x")))
	d.is(Accepted, ensure)
}
