package election

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/vfs/memfs"
)

func TestKeepSyncsTheFrontiersOfAKilledProcess(t *testing.T) {
	open := func(fs *memfs.FS) *Frontiers { return Open(fs, "data", "n", hclog.NewNullLogger()) }
	fs, want := memfs.New(), raftstore.EntryID{Term: 2, Index: 10}
	require.NoError(t, fs.MkdirAll("data"))
	a := open(fs)
	a.Raise("a", want)
	_, err := a.file.write(a.stored)
	require.NoError(t, err)

	fs = fs.Kill().Record()
	stop := make(chan struct{})
	close(stop)
	open(fs).Keep(stop)
	for every := new(memfs.Every); every.Next(); {
		require.Equal(t, want, open(fs.CrashWith(fs.Ops(), every)).Of("a"))
	}
}
