package machine_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var redriveCursor = record.Consumer{Topic: "t.dead", Name: record.RedriveCursor("q")}

// redriving has four jobs in "t", and begins in format 3.
type redriving struct{ *target }

// newRedriving buries the first n jobs. Their letters have the same offsets.
func newRedriving(t *testing.T, n record.Offset) redriving {
	m := redriving{newErasable(t)}
	m.ensureConsumer(redriveCursor)
	for offset := range n {
		m.bury(offset)
	}
	return m
}

func (m redriving) upgrade() {
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.FormatExtended, m.Summary().Limits))
}

func (m redriving) mark(a record.Action, offset record.Offset) record.Mark {
	return record.Mark{Consumer: copiedQueue, Epoch: m.Consumer(copiedQueue).Epoch, Offset: offset, Attempt: 1, Term: 1, Action: a}
}

func (m redriving) do(a record.Action, offset record.Offset) {
	m.requireVerdict(machine.Accepted, entry.AppendMarks(entry.BeginData(nil, 1), m.mark(a, offset)))
}

func (m redriving) bury(offset record.Offset) {
	m.do(record.Lease, offset)
	m.requireVerdict(machine.Accepted, appendEntry(record.Part{Topic: "t.dead", Count: 1, Records: []byte{0}, Done: new(m.mark(record.Bury, offset))}))
}

func (m redriving) rewind(to record.Offset) {
	m.requireVerdict(machine.Accepted, queueEntry(entry.Rewind, copiedQueue, to))
}

// redrive tries to append every letter, as a released client does. It returns those that the machine accepts.
func (m redriving) redrive() (appended []int) {
	dead, _ := m.Topic("t.dead")
	for letter := range dead.Next {
		done := record.Mark{Consumer: redriveCursor, Epoch: m.Consumer(redriveCursor).Epoch, Offset: letter + 1}
		if v := keeping(m).produce(record.Part{Topic: "t", Count: 1, Records: []byte{0}, Done: &done}); v == machine.Accepted {
			appended = append(appended, int(letter))
		} else {
			require.Equal(m.t, machine.AlreadyDone, v)
		}
	}
	return appended
}

func TestARedriveAppendsNoSettledLetter(t *testing.T) {
	for name, c := range map[string]struct {
		change func(redriving)
		want   []int
	}{
		"cancelled":          {func(m redriving) { m.do(record.Cancel, 1) }, []int{0, 2}},
		"redriven":           {func(m redriving) { m.do(record.Redrive, 1) }, []int{0, 2}},
		"dead again":         {func(m redriving) { m.do(record.Redrive, 1); m.bury(1) }, []int{0, 2, 3}},
		"erased":             {func(m redriving) { m.requireVerdict(machine.Accepted, m.eraseEntry("t", 1, 2)) }, []int{0, 2}},
		"rewound":            {func(m redriving) { m.rewind(1) }, []int{0}},
		"cancelled, skipped": {func(m redriving) { m.do(record.Cancel, 1); m.rewind(4) }, []int{0, 2}},
		"acked late":         {func(m redriving) { m.do(record.Done, 1) }, []int{0, 1, 2}},
		"purged":             {func(m redriving) { m.do(record.Purge, 4) }, []int{0, 1, 2}},
		"expired":            {func(m redriving) { m.do(record.Skip, 2) }, []int{0, 1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			old, m := newRedriving(t, 3), newRedriving(t, 3)
			m.upgrade()
			for _, m := range []redriving{old, m} {
				c.change(m)
				m.do(record.Forget, 9)
			}
			require.Equal(t, c.want, m.redrive(), "the redrive repeats or loses a job")
			require.Zero(t, old.Consumer(copiedQueue).Jobs.Summary().Settled)
			require.Subset(t, old.redrive(), []int{0, 1, 2}, "format 3 keeps its verdicts")
		})
	}
}

func TestTheSwitchSettlesWhatFormat3StillKnows(t *testing.T) {
	m := newRedriving(t, 4)
	m.do(record.Forget, 1)
	m.do(record.Cancel, 1)
	m.do(record.Redrive, 3)
	m.upgrade()
	m.do(record.Forget, 9)
	m.upgrade() // new limits
	require.Equal(t, []int{0, 2}, m.redrive())
}

func TestRestoredSettledLetters(t *testing.T) {
	saved := jobs.New(0)
	saved.Settle(0, 2)
	restore := queueEntry(entry.Restore, copiedQueue, 0, slices.Collect(saved.SettledDiff(nil))...)
	copied := queueAt(1, 0)
	copied.Pages = slices.Collect(saved.SettledDiff(nil))
	for _, data := range [][]byte{restore, syncEntry(entry.Sync, 1, copied)} {
		old := newRedriving(t, 0)
		_, err := old.Apply(old.Applied+1, 1, false, data, new(machine.Result))
		require.ErrorContains(t, err, "has not switched to format 4")
	}

	m := newRedriving(t, 2)
	m.upgrade()
	m.requireVerdict(machine.Accepted, restore)
	m.bury(2)
	require.Equal(t, []int{1, 2}, m.redrive(), "the letter 2 of the backup was lost, and the new one is not settled")
}

func TestFormat6HasNoSettledLetters(t *testing.T) {
	m := newRedriving(t, 3)
	m.upgrade()
	m.do(record.Cancel, 0)
	require.Equal(t, 1, m.Consumer(copiedQueue).Jobs.Summary().Settled)
	m.requireVerdict(machine.Accepted, entry.SetFormat(entry.Format6, m.Summary().Limits))
	require.Equal(t, 2, m.Summary().JobRows)
	m.do(record.Redrive, 1)
	m.rewind(2)
	require.Zero(t, m.Summary().JobRows)
}
