package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// writeSegments writes records until they take the space of ten segments, and no node has preallocated the next
// one. It returns the next sequence.
func (d *diskCluster) writeSegments(seq uint64) uint64 {
	for isDone := false; !isDone; seq++ {
		d.produce([16]byte{1}, seq, paddedRecord(int(seq), 3<<10))
		d.settle()
		isDone = true
		for _, n := range d.up() {
			st := n.r.Log().Stats()
			isDone = isDone && n.r.Stats().LogBytes > 10*diskSegment && st.Unused > diskSegment/2 && st.Unused < diskSegment
		}
	}
	return seq
}

// deleteBelow deletes the records below a position, and checks that the nodes' logs and packs shrink.
func (d *diskCluster) deleteBelow(position uint64) {
	require.NoError(d.t, d.leader().r.SetLowest(d.t.Context(), record.Position(position)))
	d.requireShortLogs()
}

func (d *diskCluster) requireShortLogs() {
	for _, n := range d.up() {
		d.eventually(func() bool { return n.r.Stats().LogBytes < 3*diskSegment }, "%s has a short log", n.id)
	}
}

// Another program takes the last byte of every disk, and then all that a first deletion frees.
func TestTheBallastServesASecondDeletion(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		next := d.writeSegments(0)
		fill := func() {
			for _, n := range d.up() {
				d.quota[n.id].Outside(diskBytes - d.quota[n.id].Used())
			}
		}
		fill()
		before := d.leader().r.Stats().LogBytes
		require.NoError(t, d.leader().r.SetLowest(t.Context(), record.Position(next/2)))
		for range 6000 {
			time.Sleep(10 * time.Millisecond)
			fill()
		}
		require.Less(t, d.leader().r.Stats().LogBytes, before)
		d.deleteBelow(next)
	})
}

// Another program takes the last byte of every disk, twice.
func TestRetentionFreesACompletelyFullDisk(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		next := uint64(0)
		for range 2 {
			next = d.writeSegments(next)
			for _, n := range d.up() {
				d.setFree(n, 0)
			}
			d.deleteBelow(next)
			for _, n := range d.up() {
				d.setFree(n, diskBytes/2)
			}
			time.Sleep(time.Minute) // the ballast stays small for that long
		}
	})
}

func TestACheckpointReachesACompletelyFullFollower(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		next := d.writeSegments(0)
		n := d.followers()[0]
		outside := diskBytes - d.quota[n.id].Used()
		require.NoError(t, n.stop())
		next = d.writeSegments(next)
		d.deleteBelow(next)

		roomy := d.conf
		d.conf = func(cfg *replica.Config) {
			roomy(cfg)
			d.quota[cfg.ID].Outside(outside)
		}
		n.start()
		d.requireShortLogs()
	})
}
