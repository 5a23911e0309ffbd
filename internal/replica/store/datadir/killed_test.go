package datadir_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

func TestTheIDThatAKilledProcessMadeOutlivesAPowerLoss(t *testing.T) {
	load := func(fs *memfs.FS) string {
		id, err := datadir.LoadNodeID(fs, "data", "a")
		require.NoError(t, err)
		return id
	}
	first := memfs.NewRecording()
	load(first)
	for i := range first.Ops() {
		fs := first.KillAt(i).Record()
		id := load(fs)
		for every := new(memfs.Every); every.Next(); {
			require.Equal(t, id, load(fs.CrashWith(fs.Ops(), every)), "a kill after %d operations", i)
		}
	}
}
