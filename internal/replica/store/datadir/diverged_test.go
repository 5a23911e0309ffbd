package datadir

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

func TestSaveDivergence(t *testing.T) {
	fs := memfs.New()
	require.NoError(t, fs.MkdirAll("d"))
	require.NoError(t, CheckDiverged(fs, "d"))
	e := &DivergenceError{Node: "n1.00000001", Index: 9, Own: 1, Majority: 2, Votes: 2, Voters: 3}
	require.NoError(t, e.Save(fs, "d"))
	var found *DivergenceError
	require.ErrorAs(t, CheckDiverged(fs.Crash(1), "d"), &found)
	e.Path = "d/" + DivergedFile
	require.Equal(t, e, found)
	require.ErrorContains(t, found, "remove node n1.00000001")
	require.NoError(t, (&DivergenceError{Node: "n1.00000001", Index: 9, Voters: 3}).Save(fs, "d"))
	require.ErrorContains(t, CheckDiverged(fs, "d"), "delete that file on the nodes whose state is correct")
	require.NoError(t, vfs.WriteFileAtomic(fs, "d/"+DivergedFile, []byte("{")))
	require.ErrorContains(t, CheckDiverged(fs, "d"), "is itself corrupt")
}
