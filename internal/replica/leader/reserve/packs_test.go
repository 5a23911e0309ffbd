package reserve

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

func TestPacksLeaveSpaceForACheckpointAndEntries(t *testing.T) {
	const kib, segment, state = 1 << 10, 64 << 10, 4 << 10
	for name, tc := range map[string]struct{ logged, free, want int64 }{
		"the last byte is taken":       {1, 0, 40},
		"some space is free":           {1, 100, 140},
		"a spare segment can go":       {40, 0, 104},
		"the spare segment is due now": {62, 0, 40},
	} {
		t.Run(name, func(t *testing.T) {
			disk, err := faultfs.NewQuota(memfs.New(), "data", 1<<20)
			require.NoError(t, err)
			log, err := commitlog.Open(commitlog.Options{FS: disk, Dir: "data/log", SegmentBytes: segment})
			require.NoError(t, err)
			defer log.Close()
			require.NoError(t, log.Append([]commitlog.Entry{{Index: 1, Term: 1, Data: make([]byte, tc.logged*kib)}}))
			d := New(Config{FS: disk, Dir: "data", Fixed: 4 * segment, Segment: segment, Log: log, StateBytes: func() uint64 { return state }, Logger: hclog.NewNullLogger()})
			d.growBallast()
			disk.Outside(1<<20 - disk.Used() - tc.free*kib)
			free, _ := d.ForPacks()
			require.Equal(t, tc.want*kib, free)

			pack, err := d.PackFS().Create("data/pack")
			require.NoError(t, err)
			_, err = pack.WriteAt(make([]byte, free), 0)
			require.NoError(t, err)
			_, err = pack.WriteAt([]byte{1}, free)
			require.True(t, vfs.IsFull(err))

			require.NoError(t, log.Append([]commitlog.Entry{{Index: 2, Term: 1, Data: make([]byte, 7*kib)}}))
			require.NoError(t, d.WithBallast(func() error {
				_ = disk.Remove("data/checkpoint")
				checkpoint, err := disk.Create("data/checkpoint")
				if err != nil {
					return err
				}
				return checkpoint.Allocate(state)
			}))
		})
	}
}
