package raftstore_test

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// installedAndGrown returns a store with several segments after an installed checkpoint, its files before the
// install, and the later entries.
func installedAndGrown(t *testing.T) (fs, before *memfs.FS, later []*raft.Log) {
	fs = intactStore(t)
	before = fs.Kill()
	s, err := openAllowingCorruption(fs)
	require.NoError(t, err)
	in := installed()
	in.Index, in.Next = 100, 100
	require.NoError(t, s.Install(staged(s, in)))
	later = entries(101, 260, in.Term)
	for i := range later {
		require.NoError(t, s.StoreLogs(later[i:i+1]))
	}
	require.NoError(t, s.Close())
	return fs, before, later
}

// An installed checkpoint with an older start record looks like an interrupted Install, which Open would finish by
// removing all segments.
func TestEntriesAfterAnInstallSurviveALostStartRecord(t *testing.T) {
	for name, corruption := range map[string]func(t *testing.T, fs, before *memfs.FS){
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
			fs, before, later := installedAndGrown(t)
			corruption(t, fs, before)
			for range 2 {
				s, err := openAllowingCorruption(fs)
				require.NoError(t, err)
				requireLog(t, s, later)
				require.NoError(t, s.Close())
			}
		})
	}
}

// A log whose start has moved is useless without a checkpoint.
func TestOpenKeepsCheckpointsThatItCannotRead(t *testing.T) {
	for _, cause := range []error{syscall.EACCES, syscall.EMFILE, syscall.EIO} {
		fs := intactStore(t)
		want := checkpointFiles(t, fs)
		s, err := openAllowingCorruption(faultfs.Wrap(fs, faultfs.When(faultfs.All(faultfs.Is(faultfs.Open), faultfs.Name("*.ckp*")), faultfs.Fail(cause))))
		if errors.Is(cause, syscall.EIO) { // it may be corruption, which peers can repair
			require.NoError(t, err)
			require.NoError(t, s.Close())
		} else {
			require.ErrorIs(t, err, cause)
		}
		require.Equal(t, want, checkpointFiles(t, fs), cause)
	}
}

func TestLaterSegmentsSurviveALostStartRecordAndFirstSegment(t *testing.T) {
	for _, removed := range []bool{false, true} {
		fs, _, _ := installedAndGrown(t)
		require.NoError(t, errors.Join(fs.Remove("data/log/start"), fs.Remove("data/log/start.copy")))
		names, err := fs.List("data/log")
		require.NoError(t, err)
		first := "data/log/" + names[slices.IndexFunc(names, func(n string) bool { return path.Ext(n) == ".seg" })]
		if removed {
			require.NoError(t, fs.Remove(first))
		} else {
			require.NoError(t, fs.Corrupt(first, 20, 1))
		}
		s, err := openAllowingCorruption(fs)
		require.NoError(t, err)
		require.EqualValues(t, 260, s.Log().Last())
		require.Equal(t, removed, s.Damage().Blocked)
		require.NoError(t, s.Close())
	}
}

// If the store continues without the unreadable checkpoint of an interrupted Install, that checkpoint must not empty
// the log at a later start.
func TestAnUnreadableInstallDoesNotComeBack(t *testing.T) {
	fs := memfs.New()
	s, err := openAllowingCorruption(fs)
	require.NoError(t, err)
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	fs.Record()
	require.NoError(t, s.Install(staged(s, installed())))
	require.NoError(t, s.Close())
	killed := fs.KillAt(0)
	for n := 1; !slices.ContainsFunc(checkpointFiles(t, killed), func(n string) bool { return path.Ext(n) == ".ckp" }); n++ {
		killed = fs.KillAt(n)
	}
	s, err = openAllowingCorruption(faultfs.Wrap(killed, faultfs.When(faultfs.All(faultfs.Is(faultfs.Open), faultfs.Name("*.ckp")), faultfs.Fail(syscall.EIO))))
	require.NoError(t, err)
	require.NoError(t, s.StoreLogs(entries(21, installed().Index+1, 2)))
	require.NoError(t, s.Close())
	for seed := range uint64(20) {
		s, err = openAllowingCorruption(killed.Crash(seed))
		require.NoError(t, err)
		require.Equal(t, installed().Index+1, s.Log().Last(), "after a power loss with seed %d", seed)
		require.NoError(t, s.Close())
	}
}

// If no checkpoint is readable, Open keeps all checkpoint files. The file of an interrupted Install must still be
// removed before the store continues.
func TestPutCheckpointRemovesAnUnreadableInstall(t *testing.T) {
	fs := intactStore(t)
	s, err := openAllowingCorruption(fs)
	require.NoError(t, err)
	in := installed()
	in.Index, in.Next = corruptLast+2, corruptLast+2
	fs.Record()
	require.NoError(t, s.Install(staged(s, in)))
	require.NoError(t, s.Close())
	killed, name := fs.KillAt(0), fmt.Sprintf("data/checkpoints/%020d-%d.ckp", in.Index, in.Term)
	for n := 1; !slices.Contains(checkpointFiles(t, killed), name); n++ {
		killed = fs.KillAt(n)
	}
	unreadable := faultfs.When(faultfs.All(faultfs.Is(faultfs.Open), faultfs.Name("*.ckp*")), faultfs.Fail(syscall.EIO))

	t.Run("the checkpoint is removed", func(t *testing.T) {
		fs := killed.Kill()
		s, err := openAllowingCorruption(faultfs.Wrap(fs, unreadable))
		require.NoError(t, err)
		require.True(t, s.Damage().Blocked)
		require.NoError(t, s.PutCheckpoint(staged(s, installed())))
		require.False(t, s.Damage().Blocked)
		require.NoError(t, s.StoreLogs(entries(corruptLast+1, in.Index+1, 2)))
		require.NoError(t, s.Close())
		for seed := range uint64(20) {
			s, err = openAllowingCorruption(fs.Crash(seed))
			require.NoError(t, err)
			require.Equal(t, in.Index+1, s.Log().Last(), "after a power loss with seed %d", seed)
			require.NoError(t, s.Close())
		}
	})
	t.Run("the store is blocked until the removal is durable", func(t *testing.T) {
		var putting faultfs.Switch
		var s *raftstore.Store
		var blocked []bool
		watch := faultfs.When(faultfs.All(putting.On, faultfs.Is(faultfs.SyncDir)), func(faultfs.Op) (int, error) {
			if d := s.Damage(); slices.Contains(d.Checkpoints, path.Base(name)) {
				blocked = append(blocked, d.Blocked)
			}
			return -1, nil
		})
		s, err := openAllowingCorruption(faultfs.Wrap(killed.Kill(), unreadable, watch))
		require.NoError(t, err)
		putting.Set(true)
		require.NoError(t, s.PutCheckpoint(staged(s, installed())))
		putting.Set(false)
		require.NoError(t, s.Close())
		require.NotEmpty(t, blocked)
		require.NotContains(t, blocked, false)
	})
	t.Run("a failed removal is fatal", func(t *testing.T) {
		full := faultfs.When(faultfs.All(faultfs.Is(faultfs.Remove), faultfs.Name("*.ckp")), faultfs.Fail(syscall.ENOSPC))
		s, err := openAllowingCorruption(faultfs.Wrap(killed.Kill(), unreadable, full))
		require.NoError(t, err)
		require.False(t, hasReturned(func() { _ = s.PutCheckpoint(staged(s, installed())) }))
		require.NoError(t, s.Close())
	})
}

func TestTheCopyOfACorruptedCheckpointSurvivesAFailedRead(t *testing.T) {
	fs, _, _ := installedAndGrown(t)
	want := checkpointFiles(t, fs)
	info, err := fs.Stat(want[0])
	require.NoError(t, err)
	require.NoError(t, fs.Corrupt(want[0], info.Size-2, 1))
	body := faultfs.All(faultfs.Is(faultfs.Open), faultfs.Name("*.copy"), faultfs.Nth(3)) // the first two read the header
	s, err := openAllowingCorruption(faultfs.Wrap(fs, faultfs.When(body, faultfs.Fail(syscall.EIO))))
	require.NoError(t, err)
	require.True(t, s.Damage().Blocked)
	require.NoError(t, s.Close())
	require.Equal(t, want, checkpointFiles(t, fs))
}

func TestAScrubWithoutFileDescriptorsDiscardsNoCheckpoint(t *testing.T) {
	fs := intactStore(t)
	files := checkpointFiles(t, fs) // the base and its copy come first
	var noDescriptors faultfs.Switch
	s, err := openAllowingCorruption(faultfs.Wrap(fs, faultfs.When(faultfs.All(noDescriptors.On, faultfs.Is(faultfs.Open), faultfs.Name("*.ckp")), faultfs.Fail(syscall.EMFILE))))
	require.NoError(t, err)
	require.NoError(t, fs.Remove(files[1]))
	noDescriptors.Set(true)
	require.NoError(t, s.Scrub(t.Context(), 0, noPacing))
	noDescriptors.Set(false)
	checkpoint(t, s.Snapshots(), 61, 61)
	require.Contains(t, checkpointFiles(t, fs), files[0])
	require.NoError(t, s.Close())
}
