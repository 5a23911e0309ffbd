package catalog

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Retention may delete the first piece, and a mirror must still learn that the input is finished.
func TestEachPieceOfAPartHasItsDone(t *testing.T) {
	p := record.Part{
		Topic: "out", Count: 2, Records: []byte("\x03\x2a\x01k\x03\x2a\x01a"), Spread: record.Spread{Partitions: 5},
		Done: &record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}, Offset: 1},
	}
	var r logReader
	r.noteDones(&entry.Batch{Parts: []record.Part{p}, PartPos: []uint32{100}})
	require.Equal(t, []uint32{100, 104}, slices.Sorted(maps.Keys(r.dones)))
	require.Equal(t, r.dones[100], r.dones[104])
}
