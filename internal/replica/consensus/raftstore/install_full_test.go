package raftstore_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// installed is a checkpoint that lies beyond a log of 20 entries.
func installed() raftstore.Checkpoint {
	return raftstore.Checkpoint{Index: 25, Term: 2, Next: 25, Config: config("a"), ConfigIndex: 1}
}

// An install that a full disk refused never comes back, whatever a crash leaves of its files. Entries that
// are acknowledged after it stay.
func TestARefusedInstallDoesNotComeBack(t *testing.T) {
	mem := memfs.New()
	var full faultfs.Switch
	disk := faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.Create), faultfs.Name("start*")), faultfs.Fail(syscall.ENOSPC)))
	var fatal error
	s := open(t, disk, func(err error) { fatal = err })
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	publish(t, s, entries(1, 20, 2))
	checkpoint(t, s.Snapshots(), 5, 5)
	mem.Record()
	full.Set(true)
	err := s.Install(staged(s, installed()))
	require.True(t, vfs.IsFull(err), "%v", err)
	require.NoError(t, fatal)
	full.Set(false)
	require.NoError(t, s.StoreLogs(entries(21, 40, 2)), "from a leader whose log goes back further")
	n := mem.Ops()
	for seed := range uint64(20) {
		c := open(t, mem.CrashAt(n, seed), nil)
		require.Equal(t, uint64(1), c.Log().First(), "seed %d", seed)
		require.Equal(t, uint64(40), c.Log().Last(), "seed %d", seed)
		require.NoError(t, c.Close())
	}
	require.NoError(t, s.Close())
}

// If the disk is full only at the sync of the directory, the checkpoint is there already and the install is
// not refused. The node stops, and the next start finds the state before or after the install.
func TestAnInstallThatIsHalfDoneIsFatal(t *testing.T) {
	mem := memfs.New()
	var full faultfs.Switch
	disk := faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.SyncDir), faultfs.Name("checkpoints")), faultfs.Fail(syscall.ENOSPC)))
	var fatal error
	s := open(t, disk, func(err error) { fatal = err })
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	publish(t, s, entries(1, 20, 2))
	checkpoint(t, s.Snapshots(), 5, 5)
	full.Set(true)
	require.False(t, hasReturned(func() { _ = s.Install(staged(s, installed())) }), "nothing may be acknowledged any more")
	require.ErrorContains(t, fatal, syscall.ENOSPC.Error())
	full.Set(false)
	require.NoError(t, s.Close())
	c := open(t, mem.Kill(), nil)
	require.Equal(t, uint64(25), c.Log().Last())
	require.NoError(t, c.Close())
}

// A store opens on a full disk even if checkpoints have each other's names and the one at its start has no
// copy. Intact files stay until there is space.
func TestOpenOnAFullDiskKeepsIntactCheckpoints(t *testing.T) {
	mem := intactStore(t)
	names := checkpointFiles(t, mem) // the checkpoint at index 10, its copy, and those at 20 to 60
	require.NoError(t, mem.Remove(names[1]))
	require.NoError(t, mem.Rename(names[3], "data/checkpoints/other"))
	require.NoError(t, mem.Rename(names[4], names[3]))
	require.NoError(t, mem.Rename("data/checkpoints/other", names[4]))
	var full faultfs.Switch
	full.Set(true)
	disk := faultfs.Wrap(mem, faultfs.When(faultfs.All(full.On, faultfs.Is(faultfs.Create), faultfs.Name("*.tmp")), faultfs.Fail(syscall.ENOSPC)))
	s, err := openAllowingCorruption(disk)
	require.NoError(t, err)
	require.Equal(t, []uint64{60, 50, 20, 10}, indexes(t, s.Snapshots()))
	require.NoError(t, s.Close())
	full.Set(false)
	s, err = openAllowingCorruption(disk)
	require.NoError(t, err)
	require.Equal(t, []uint64{60, 50, 40, 30, 20, 10}, indexes(t, s.Snapshots()))
	require.Equal(t, names, checkpointFiles(t, mem))
	require.NoError(t, s.Close())
}

// A copy-on-write filesystem may lack the space to remove a segment. The log then already starts at the checkpoint.
func TestAnInstallThatCannotRemoveSegmentsKeepsItsCheckpoint(t *testing.T) {
	mem := memfs.New()
	s := open(t, faultfs.Wrap(mem, faultfs.When(faultfs.All(faultfs.Is(faultfs.Remove), faultfs.Name("*.seg")), faultfs.Fail(syscall.ENOSPC))), func(error) {})
	require.NoError(t, s.StoreLogs(entries(1, 20, 2)))
	require.False(t, hasReturned(func() { _ = s.Install(staged(s, installed())) }))
	require.Equal(t, installed().Index, open(t, mem.Kill(), nil).Log().Start().Index)
}
