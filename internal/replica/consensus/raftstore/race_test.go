package raftstore_test

import (
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// readHookFS wraps a filesystem. It calls a hook when a read has finished, before the read returns to its caller.
type readHookFS struct {
	vfs.FS
	hook atomic.Pointer[func()]
}

type readHookFile struct {
	vfs.File
	fs *readHookFS
}

func (a *readHookFS) Create(name string) (vfs.File, error) {
	f, err := a.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return &readHookFile{f, a}, nil
}

func (f *readHookFile) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(b, off)
	if hook := f.fs.hook.Load(); hook != nil && len(b) > 48 && len(b) < 128 { // a whole frame
		f.fs.hook.Store(nil)
		(*hook)()
	}
	return n, err
}

// A reader is paused between its read and the end of GetLog. Meanwhile the entry is cut, and another is
// stored in its place and applied. The old entry must not be cached for the next reader.
func TestAnEntryTruncatedDuringItsReadIsNotCached(t *testing.T) {
	fs := &readHookFS{FS: memfs.New()}
	s, err := raftstore.Open(raftstore.Options{FS: fs, Dir: "data", SegmentBytes: 4096, CacheBytes: 1})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	require.NoError(t, s.StoreLogs(entries(1, 5, 1)))
	var l raft.Log
	replacement := entries(5, 5, 2)
	meanwhile := func() {
		require.NoError(t, s.DeleteRange(5, 5))
		require.NoError(t, s.StoreLogs(replacement))
		publish(t, s, replacement)
	}
	publish(t, s, entries(1, 4, 1))
	fs.hook.Store(&meanwhile)
	require.NoError(t, s.GetLog(5, &l))
	require.Nil(t, fs.hook.Load(), "the hook ran during the read")
	require.NoError(t, s.GetLog(5, &l))
	require.Equal(t, *replacement[0], l)
}
