package pack

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// switchIndex is the entry that has switched to format 4.
const switchIndex = 5

func (r *rig) taskAfterTheSwitch() *Task {
	task := r.task()
	task.Planned = switchIndex
	task.Rules = func(topic uint64) manifest.Rule {
		rule := r.rule(topic)
		rule.PinsSince = switchIndex
		return rule
	}
	return task
}

func (r *rig) indexedOffsets(run *manifest.Run) (offsets []record.Offset) {
	reader := new(KeyReader).Open(r.Store, &run.Keys)
	for row := reader.first(); row != nil; row = reader.Next() {
		offsets = append(offsets, row.Offset)
	}
	require.NoError(r.t, reader.Err)
	return offsets
}

// S2: a node may verify with a later format, a higher floor and fewer pins than the leader had.
func TestNodesAgreeOnTheRowsOfPinnedRecords(t *testing.T) {
	r := newRig(t, 1)
	r.pins[1] = 2
	r.floors[1] = 4
	r.putRange(0, 10)
	old := r.m.Runs
	require.ElementsMatch(t, []record.Offset{4, 5, 6, 7, 8, 9}, r.indexedOffsets(&old[0]))
	r.floors[1] = 7
	require.NoError(t, r.Verify(r.taskAfterTheSwitch(), nil, r.batches(0, r.end()), old))

	indexed, err := r.Merge(r.taskAfterTheSwitch(), old, never)
	require.NoError(t, err)
	require.ElementsMatch(t, []record.Offset{0, 2, 4, 6, 7, 8, 9}, r.indexedOffsets(&indexed.Output[0]))
	r.pins[1] = 4
	r.floors[1] = 9
	require.NoError(t, r.Verify(r.taskAfterTheSwitch(), old, r.batches(0, 0), indexed.Output))

	rewritten, err := r.Merge(r.taskAfterTheSwitch(), indexed.Output, never)
	require.NoError(t, err)
	require.ElementsMatch(t, []record.Offset{0, 4, 8, 9}, r.indexedOffsets(&rewritten.Output[0]))

	indexed.Output[0].Keys = old[0].Keys
	require.ErrorIs(t, r.Verify(r.taskAfterTheSwitch(), old, r.batches(0, 0), indexed.Output), ErrMismatch, "it lacks a pinned record")
}
