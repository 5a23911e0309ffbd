package reserve

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

func TestANodeIsSpentOnlyIfLittleCanBeAppended(t *testing.T) {
	for state, want := range map[diskState]bool{
		{reserve: 72, available: 69, preallocated: 60}: false,
		{reserve: 72, available: 69, preallocated: 8}:  true,
		{reserve: 256, available: 96}:                  false,
		{reserve: 256, available: 95}:                  true,
		{}:                                             false, // the disk could not be measured
	} {
		d := Disk{cfg: Config{Segment: 64}}
		d.state.Store(&state)
		require.Equal(t, want, d.IsExhausted(), "%+v", state)
	}
}

// The disk has bytes left but no inodes, so the ballast does not help.
func TestTheBallastDoesNotGrowBackAtOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		d := Disk{cfg: Config{Logger: hclog.NewNullLogger()}, ballast: ballast{fs: memfs.New(), dir: "/", size: 64, segment: 64}}
		tries := func(err error) (n int) {
			d.growBallast()
			require.Equal(t, err, d.WithBallast(func() error { n++; d.growBallast(); return err }))
			return n
		}
		require.Equal(t, 1, tries(syscall.EIO))
		require.Equal(t, 1+ballastSteps, tries(syscall.ENOSPC))
		require.Equal(t, 1, tries(syscall.ENOSPC))
		time.Sleep(ballastPause)
		require.Equal(t, 1+ballastSteps, tries(errors.New("failed to close snapshot: "+syscall.EDQUOT.Error())))
	})
}

func TestTheBallastLeavesSpaceForTheLastSegment(t *testing.T) {
	for free, want := range map[int64]int64{15: 0, 16: 8, 63: 8, 64: 0, 71: 0, 72: 8} {
		disk, err := faultfs.NewQuota(memfs.New(), "/", free)
		require.NoError(t, err)
		b := ballast{fs: disk, dir: "/", size: 8, segment: 64}
		require.NoError(t, b.grow())
		require.Equal(t, want, disk.Used(), "%d bytes are free", free)
		for range want {
			require.True(t, b.shrink(0))
		}
		require.False(t, b.shrink(0))
		require.Zero(t, disk.Used())
	}
}

func TestTheBallastFollowsTheState(t *testing.T) {
	disk, err := faultfs.NewQuota(memfs.New(), "/", 1<<30)
	require.NoError(t, err)
	b := ballast{fs: disk, dir: "/"}
	for _, mib := range [][2]uint64{{4, 1}, {20, 32}, {5, 8}, {0, 1}} {
		b.resize(ballastSize(1<<20, mib[0]<<20))
		require.NoError(t, b.grow())
		require.EqualValues(t, mib[1]<<20, disk.Used())
	}
}

// I22.
func TestACriticalDiskTakesTwoLargestKafkaBatches(t *testing.T) {
	for reserve, want := range map[uint64]int{1 << 20: 2 << 20, 64 << 20: 8 << 20, 1 << 30: 16 << 20, 0: 16 << 20} {
		var d Disk
		d.state.Store(&diskState{reserve: reserve})
		require.Equal(t, want, d.MaxKafkaBytes())
		require.Greater(t, d.lastRecordBytes(), int64(2*want))
	}
}
