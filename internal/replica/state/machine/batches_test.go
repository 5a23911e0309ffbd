package machine_test

import (
	"testing"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestRequestIDsAndConditionsComeBeforeAnOverlap(t *testing.T) {
	m, cursor := newRedriving(t, 0), record.Consumer{Topic: "t", Name: "c"}
	m.upgrade()
	m.ensureConsumer(cursor)
	output := func(want machine.Verdict, first, next record.Offset, p record.Part) {
		t.Helper()
		p.Topic, p.Count, p.Records = "out", 1, []byte{0}
		p.Done = &record.Mark{Consumer: cursor, Epoch: m.Consumer(cursor).Epoch, Offset: next, Span: uint64(next - first)}
		m.requireVerdict(want, appendEntry(p))
	}
	output(machine.Accepted, 0, 2, record.Part{Key: record.Key{1}})
	output(machine.Duplicate, 0, 2, record.Part{Key: record.Key{1}})
	output(machine.AlreadyDone, 0, 2, record.Part{})
	output(machine.Conflict, 0, 4, record.Part{Conditional: true})
	output(machine.Moved, 0, 4, record.Part{Conditional: true, Expected: 1})
	output(machine.Moved, 1, 3, record.Part{Key: record.Key{2}})
	output(machine.Accepted, 2, 4, record.Part{Key: record.Key{2}})
}
