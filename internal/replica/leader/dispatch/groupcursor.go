package dispatch

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// inheritedCommit returns the Committed for the cursors that a change creates.
//
// A Kafka group has no cursor in a partition until it commits there, so a rewind of the group may create some. These count as
// created by the group, which could otherwise not commit there without the permission consume.manage. They stay native until it
// does, so Kafka's deletions spare them (KF12).
//
// That holds only if the group has created the cursor in every partition that has it. One cursor of the group does not show
// whose the others are: a group can always commit in a partition that a native client does not read.
func (t *term) inheritedCommit(op entry.ConsumerOp, name record.Consumer) (inherited entry.Committed) {
	if op != entry.Rewind || name.Queue {
		return entry.Committed{}
	}
	topic := record.BaseTopic(name.Topic)
	for _, c := range t.topics.Consumers.CursorsNamed(name.Name) {
		if record.BaseTopic(c.Topic) != topic {
			continue
		}
		if !c.Committed.IsCreator {
			return entry.Committed{}
		}
		inherited.IsCreator = true
	}
	return inherited
}
