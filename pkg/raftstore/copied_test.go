package raftstore_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/faultfs"
	"github.com/logd-io/logd/pkg/vfs/memfs"
)

// An installed checkpoint with an older start record looks like an interrupted Install, which Open would finish by
// removing all segments.
func TestEntriesAfterAnInstallOutliveTheStartRecord(t *testing.T) {
	for name, harm := range map[string]func(t *testing.T, fs, before *memfs.FS){
		"the start record is removed": func(t *testing.T, fs, _ *memfs.FS) {
			require.NoError(t, fs.Remove("data/log/start"))
			require.NoError(t, fs.Remove("data/log/start.copy"))
		},
		"an older log is copied over it": func(t *testing.T, fs, before *memfs.FS) {
			names, err := before.List("data/log")
			require.NoError(t, err)
			for _, name := range names {
				b, err := vfs.ReadFile(before, "data/log/"+name)
				require.NoError(t, err)
				require.NoError(t, vfs.WriteFileAtomic(fs, "data/log/"+name, b))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := whole(t)
			before := fs.Kill()
			s, err := quarantine(fs)
			require.NoError(t, err)
			in := installed()
			in.Index, in.Next = 100, 100
			require.NoError(t, s.Install(in))
			later := entries(101, 160, in.Term)
			for i := range later {
				require.NoError(t, s.StoreLogs(later[i:i+1]))
			}
			require.NoError(t, s.Close())
			harm(t, fs, before)
			for range 2 {
				s, err = quarantine(fs)
				require.NoError(t, err)
				requireLog(t, s, later)
				require.NoError(t, s.Close())
			}
		})
	}
}

// A log whose start has moved is useless without a checkpoint.
func TestCheckpointsOutliveAStartThatCannotReadThem(t *testing.T) {
	for _, cause := range []error{syscall.EACCES, syscall.EMFILE, syscall.EIO} {
		fs := whole(t)
		want := checkpointFiles(t, fs)
		s, err := quarantine(faultfs.Wrap(fs, faultfs.When(faultfs.All(faultfs.Is(faultfs.Open), faultfs.Name("*.ckp*")), faultfs.Fail(cause))))
		if errors.Is(cause, syscall.EIO) { // it may be damage, which peers can repair
			require.NoError(t, err)
			require.NoError(t, s.Close())
		} else {
			require.ErrorIs(t, err, cause)
		}
		require.Equal(t, want, checkpointFiles(t, fs), cause)
	}
}
