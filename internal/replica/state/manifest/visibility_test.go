package manifest_test

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

var plain = []byte{0x0a, 1, 'x'}

func batchOf(first record.Offset, records ...[]byte) record.Batch {
	b := record.Batch{First: first, Position: 100 + record.Position(first), Count: uint32(len(records))}
	for _, rec := range records {
		b.Records = record.AppendToBatch(b.Records, rec)
	}
	return b
}

func erasureOf(topic uint64, offset record.Offset) manifest.Erasures {
	return manifest.Erasures{{Range: manifest.Range{From: offset, To: offset + 1}, Topic: topic}}
}

// A reader that hid erasures by itself would miss the next reason to hide a record.
func TestOnlyVisibilityHidesRecords(t *testing.T) {
	internal := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(internal, ".", func(path string, _ fs.DirEntry, err error) error {
		isProduct := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		if err != nil || !isProduct || strings.HasPrefix(path, "replica/state/manifest/") {
			return err
		}
		source, err := fs.ReadFile(internal, path)
		require.False(t, strings.Contains(string(source), ".Hide("), "internal/%s calls Hide; use Visibility.Show", path)
		return err
	}))
}

func TestAReadEndsAtTheEndAndHidesErasedRecords(t *testing.T) {
	m := manifest.Manifest{Erasures: append(erasureOf(1, 1), erasureOf(2, 0)...)}
	stored := batchOf(0, plain, plain)
	shown := m.Visibility(manifest.Partition{ID: 1, Next: 3}).ShowAll([]record.Batch{stored, batchOf(2, plain, plain), batchOf(4, plain)})
	require.Equal(t, []record.Batch{batchOf(0, plain, record.Placeholder), batchOf(2, plain)}, shown)
	require.Equal(t, batchOf(0, plain, plain), stored, "other readers may share the stored records")

	hole := record.Batch{First: 2, Position: 102, Count: 9}
	require.Equal(t, []record.Batch{{First: 2, Position: 102, Count: 1}}, m.Visibility(manifest.Partition{ID: 1, Next: 3}).ShowAll([]record.Batch{hole}))
}

func TestAFrameLeavesOnlyIfAllItsRecordsAreShownAsStored(t *testing.T) {
	frame := manifest.Frame{Offsets: manifest.Range{From: 10, To: 20}, Count: 10, Position: 110}
	type question struct {
		manifest.Manifest
		manifest.Partition
		frame  manifest.Frame
		wanted manifest.Range
	}
	ask := func(change func(*question)) bool {
		// Each limit touches the frame.
		q := question{frame: frame, wanted: frame.Offsets}
		q.Partition = manifest.Partition{ID: 1, Next: 20, Floor: 110, Nulls: manifest.Nulls{End: 10}}
		q.Erasures = slices.Concat(erasureOf(1, 9), erasureOf(1, 20), erasureOf(2, 15))
		change(&q)
		return q.Visibility(q.Partition).ShowsAsStored(q.frame, q.wanted)
	}
	require.True(t, ask(func(*question) {}))
	for name, change := range map[string]func(*question){
		"its first record is erased": func(q *question) { q.Erasures = erasureOf(1, 10) },
		"its last record is erased":  func(q *question) { q.Erasures = erasureOf(1, 19) },
		"the floor":                  func(q *question) { q.Floor++ },
		"the partition's end":        func(q *question) { q.Next-- },
		"the range's start":          func(q *question) { q.wanted.From++ },
		"the range's end":            func(q *question) { q.wanted.To-- },
		"a null value":               func(q *question) { q.Nulls.End++ },
		"a hole":                     func(q *question) { q.frame.Count-- },
	} {
		require.False(t, ask(change), name)
	}
}

func TestOlderFilesHideTheErasuresOfAllTimes(t *testing.T) {
	older := manifest.Manifest{Erasures: erasureOf(1, 0)}
	purged := new(manifest.PurgedErasures).With(erasureOf(1, 1))
	current := manifest.Manifest{Head: manifest.Head{Purged: 7}, Erasures: erasureOf(1, 2)}
	require.False(t, current.CanShow(&older))

	v := current.Visibility(manifest.Stored(1)).InOlderFiles(&older, purged)
	b := batchOf(0, plain, plain, plain, plain)
	v.Show(&b)
	require.Equal(t, batchOf(0, record.Placeholder, record.Placeholder, record.Placeholder, plain), b)
	for offset := range record.Offset(4) {
		require.Equal(t, offset < 3, v.Hides(offset, offset+1), "offset %d", offset)
	}
}

func TestAVersionChangesWithAllButAnAppend(t *testing.T) {
	var m manifest.Manifest
	before := m.Visibility(manifest.Partition{ID: 1}).Version()
	require.Equal(t, before, m.Visibility(manifest.Partition{ID: 1, Next: 9}).Version())
	for _, p := range []manifest.Partition{{ID: 2}, {ID: 1, Floor: 1}, {ID: 1, FirstPin: 1}, {ID: 1, Through: 1}, {ID: 1, Clean: 1}} {
		require.NotEqual(t, before, m.Visibility(p).Version(), "%+v", p)
	}
	require.True(t, m.Erase(&manifest.Erase{Topic: 1, Ranges: []manifest.Range{{From: 0, To: 1}}}, 5, 9))
	require.NotEqual(t, before, m.Visibility(manifest.Partition{ID: 1}).Version())
}

// A window knows only the keys of the records that the packs still have. If a cursor's cache kept a record that compaction has
// removed, the cursor could deliver it before an older one of its key.
func TestAVersionChangesWithEachSwapOfACompaction(t *testing.T) {
	plain := manifest.Partition{ID: 1}
	compacted := manifest.Partition{ID: 2, Through: 9}
	before := manifest.Manifest{Runs: make(manifest.Runs, 2)}
	withNewFile := before
	withNewFile.Last.Term++
	withoutRun := manifest.Manifest{Runs: before.Runs[:1]}
	for _, after := range []manifest.Manifest{withNewFile, withoutRun} {
		require.NotEqual(t, before.Visibility(compacted).Version(), after.Visibility(compacted).Version())
		require.Equal(t, before.Visibility(plain).Version(), after.Visibility(plain).Version())
	}
}
