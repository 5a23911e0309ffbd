package replica_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Sizes of the disks in these tests. All nodes are above the reserve while the log is small.
const (
	diskSegment = 64 << 10
	diskReserve = 8 * diskSegment
	diskBytes   = 4 << 20
)

// diskCluster is a cluster of nodes with a disk of a limited size each, in virtual time.
type diskCluster struct {
	*cluster
	quota map[string]*faultfs.Quota
}

func bootDisks(t *testing.T) *diskCluster { return bootDisksIn(t, replica.Format) }

// bootDisksIn is bootDisks for a test of an older format or of the switch.
func bootDisksIn(t *testing.T, format int) *diskCluster {
	d := &diskCluster{quota: map[string]*faultfs.Quota{}}
	c := newCluster(t, nil)
	c.conf = func(cfg *replica.Config) {
		q, err := faultfs.NewQuota(cfg.FS, cfg.Dir, diskBytes)
		require.NoError(t, err)
		c.mu.Lock()
		d.quota[cfg.ID] = q
		c.mu.Unlock()
		cfg.FS = q
		cfg.FirstFormat = format
		cfg.SegmentBytes, cfg.CacheBytes, cfg.CheckpointEntries = diskSegment, 1<<20, 16
		cfg.Reserve = diskReserve
		cfg.CheckpointBytes = diskSegment / 2
	}
	c.boot(3)
	d.cluster = c
	return d
}

// setFree sets the free bytes of a node's disk, as if other programs used the rest.
func (d *diskCluster) setFree(n *node, bytes int64) {
	q := d.quota[n.id]
	q.Outside(diskBytes - q.Used() - bytes)
}

// settle waits until the nodes have looked at their disks and told their leader.
func (d *diskCluster) settle() { time.Sleep(time.Second) }

// paddedRecord does not compress, so it takes its space in a pack too.
func paddedRecord(i, size int) string {
	return fmt.Sprintf("record %d ", i) + noiseOf(strconv.Itoa(i), size)
}

// requireRefused checks that the leader refuses a record, and names the given nodes as low.
func (d *diskCluster) requireRefused(low ...*node) {
	d.t.Helper()
	var e *replica.DiskLowError
	_, err := d.leader().r.Submit(batchOf("not now"))
	require.ErrorAs(d.t, err, &e)
	var ids []string
	for _, n := range low {
		ids = append(ids, n.id)
		require.ErrorContains(d.t, err, n.id)
	}
	require.ElementsMatch(d.t, ids, e.Low)
	require.Positive(d.t, e.RetryAfter)
}

// Produces are refused unless a majority of disks, the leader's included, is
// above the reserve; everything else goes on.
func TestAMajorityOfDisksIsLow(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		p := [16]byte{1}
		next := 0
		put := func() {
			t.Helper()
			d.produce(p, uint64(next), fmt.Sprintf("record %d", next))
			next++
		}
		for range 20 {
			put()
		}
		l, f := d.leader(), d.followers()
		term := l.r.View().Term

		d.setFree(f[0], diskReserve/2)
		d.settle()
		require.True(t, f[0].r.Stats().DiskLow)
		require.Less(t, f[0].r.Stats().DiskFree, uint64(diskReserve))
		put()

		d.setFree(f[1], diskReserve/2)
		d.settle()
		d.requireRefused(f...)
		require.NoError(t, l.r.SetLowest(t.Context(), 5), "retention goes on")
		for _, n := range d.up() {
			d.eventually(func() bool { return n.retainedFrom() == 5 }, "%s follows", n.id)
			_, msgs := n.read()
			require.Equal(t, numbered(5, next), msgs, "reads go on")
		}

		d.setFree(f[1], diskBytes/2)
		d.settle()
		put()

		// A node that is down does not count as above the reserve.
		require.NoError(t, f[1].stop())
		time.Sleep(5 * time.Second)
		_, err := l.r.Submit(batchOf("x"))
		var e *replica.DiskLowError
		require.ErrorAs(t, err, &e)
		require.Equal(t, []string{f[1].id}, e.Silent)
		d.setFree(f[0], diskBytes/2)
		d.settle()
		put()
		f[1].start()
		f[1].awaitNext(uint64(next))

		require.Equal(t, term, l.r.View().Term, "low disks cause no election")

		// No other node could lead and take records.
		d.setFree(f[0], diskReserve/2)
		d.settle() // the leader learns this before it looks for a successor
		d.setFree(l, diskReserve/2)
		d.settle()
		time.Sleep(5 * time.Second)
		require.Equal(t, l.id, d.leader().id)
		d.requireRefused(l, f[0])
		d.setFree(f[0], diskBytes/2)
		d.setFree(l, diskBytes/2)
		d.settle()
		put()
		require.Equal(t, term, l.r.View().Term)
		d.close()
	})
}

// Half of the reserve stays free however fast records come. The leader refuses them without waiting for the
// periodic disk check, since the clock hardly moves here.
func TestFastProducesLeaveTheReserve(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		l := d.leader()
		// A flush may borrow the reserve, but it waits for records that expire soon.
		require.NoError(t, l.r.CreateTopic(t.Context(), "brief", record.TopicConfig{RetainAge: 30 * time.Minute}, 0))
		begun := time.Now()
		var low *replica.DiskLowError
		for i := 0; ; i++ {
			p, err := l.r.Submit(forTopic("brief", paddedRecord(i, 8<<10)))
			if errors.As(err, &low) {
				break
			}
			require.NoError(t, err)
			<-p.Done()
			_, err = p.Result()
			require.NoError(t, err, "record %d", i)
		}
		t.Logf("full after %v", time.Since(begun))
		for _, n := range d.up() {
			require.Less(t, n.r.Log().Stats().Bytes, int64(diskBytes-diskReserve/2), n.id)
		}
		time.Sleep(time.Minute) // the low disks are packed, and get back what that has borrowed
		for _, n := range d.up() {
			require.Greater(t, n.r.Stats().DiskFree, uint64(diskReserve/2), n.id)
			require.Zero(t, n.r.Store().DiskFullCount(), n.id)
		}
		d.close()
	})
}

// If only the leader is below its reserve, it transfers leadership so that the others can take records. It
// leads again only when it has to.
func TestALeaderWithALowDiskHandsOver(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		p := [16]byte{1}
		d.produce(p, 0, "record 0")
		l := d.leader()
		term := l.r.View().Term
		d.setFree(l, diskReserve/2)
		d.settle()
		time.Sleep(2 * time.Second)
		next := d.leader()
		require.NotEqual(t, l, next)
		require.Equal(t, term+1, next.r.View().Term, "the transfer causes the only election")
		for i := range 10 {
			d.produce(p, uint64(1+i), fmt.Sprintf("record %d", 1+i))
		}
		l.awaitNext(11)
		time.Sleep(time.Minute)
		require.Equal(t, next.id, d.leader().id)
		require.Equal(t, term+1, next.r.View().Term)
		d.close()
	})
}

// Produces fill equal disks together, but each node notices that at its own time.
func TestALeaderThatIsLowFirstGoesOnLeading(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		defer d.close()
		d.produce([16]byte{1}, 0, "record 0")
		l := d.leader()
		term := l.r.View().Term
		for range 10 {
			d.setFree(l, diskReserve/2)
			time.Sleep(300 * time.Millisecond)
			for _, n := range d.followers() {
				d.setFree(n, diskReserve/2)
			}
			time.Sleep(2800 * time.Millisecond) // each round meets the leader's check at another moment
			require.Equal(t, term, d.leader().r.View().Term)
			d.setFree(l, diskBytes/2)
			d.settle()
			for _, n := range d.followers() {
				d.setFree(n, diskBytes/2)
			}
			d.settle()
		}
	})
}

// A new leader learns at once whether its voters' disks are low, and takes records until it knows.
func TestANewLeaderLearnsWhichDisksAreLow(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		d.produce([16]byte{1}, 0, "record 0")
		f := d.followers()
		for _, n := range f {
			d.setFree(n, diskReserve/2)
		}
		d.settle()
		d.requireRefused(f...)
		require.NoError(t, d.leader().stop())
		l := d.leader()
		time.Sleep(300 * time.Millisecond)
		_, err := l.r.Submit(batchOf("x"))
		var e *replica.DiskLowError
		require.ErrorAs(t, err, &e)
		require.Contains(t, e.Low, l.id)
		for _, n := range f {
			d.setFree(n, diskBytes/2)
		}
		d.settle()
		d.produce([16]byte{1}, 1, "record 1")
		d.close()
	})
}

// I22: produces alone never fill a disk. The reserve stays available to retention, which frees space. Without
// the reserve the disks get full.
func TestProducesNeverFillADisk(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		refusals, next := 0, 0
		full := func() (n uint64) {
			for _, x := range d.up() {
				n += x.r.Store().DiskFullCount()
			}
			return n
		}
		// Write twice the size of a disk. After each refusal, run retention.
		for next*20_000 < 2*diskBytes && full() == 0 {
			l := d.leader()
			x, err := l.r.Submit(replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{1}, PrincipalHash: 1, FirstSeq: uint64(next)}, Count: 1, Timestamp: 1}, replica.Framed(paddedRecord(next, 20_000))))
			var low *replica.DiskLowError
			if errors.As(err, &low) {
				refusals++
				require.NoError(t, l.r.SetLowest(t.Context(), record.Position(next-10)))
				d.settle()
				continue
			}
			if errors.Is(err, apierr.Draining{}) { // its disk alone is low, and it hands over
				time.Sleep(20 * time.Millisecond)
				continue
			}
			require.NoError(t, err)
			if _, err = x.Result(); err == nil {
				next++
			}
			time.Sleep(20 * time.Millisecond) // 1 MB a second, on disks of 4 MiB
		}
		require.Zero(t, full())
		require.GreaterOrEqual(t, refusals, 2)
		for _, n := range d.up() {
			n.awaitNext(uint64(next))
			require.LessOrEqual(t, d.quota[n.id].Used(), int64(diskBytes-diskReserve/2), n.id)
		}
		d.awaitEqual()
		d.close()
	})
}

// Followers still take the records that were in flight when the disks of a majority filled up. Otherwise the
// retention entry behind those records could never commit.
func TestRetentionGetsPastTheRecordsInFlight(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		for i := range 40 {
			d.produce([16]byte{1}, uint64(i), paddedRecord(i, 10_000))
			synctest.Wait() // a checkpoint is taken before the next record, if one is due
		}
		l, f := d.leader(), d.followers()
		for _, n := range f {
			n.awaitNext(40)
			d.partition(n)
		}
		var pending []*replica.PendingBatch
		for i := range 4 {
			x, err := l.r.Submit(batchOf(paddedRecord(100+i, 10_000)))
			require.NoError(t, err)
			pending = append(pending, x)
		}
		for _, n := range f {
			d.setFree(n, 0)
		}
		time.Sleep(400 * time.Millisecond)
		d.heal()
		require.Equal(t, l.id, d.leader().id)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		err := l.r.SetLowest(ctx, 40)
		require.NoError(t, err)
		for _, x := range pending {
			_, err := x.Result()
			require.NoError(t, err)
		}
		for _, n := range f {
			d.eventually(func() bool { return n.r.Log().Start().Index > 0 }, "%s: start of the log moves", n.id)
		}
		d.settle()
		d.close()
	})
}

// A node whose disk is almost full falls behind, and the others continue without it. It resumes within moments
// of having space, and needs nothing else for that. The term never changes.
func TestAnAlmostFullNodeFallsBehindAndCatchesUp(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		p := [16]byte{1}
		d.produce(p, 0, "record 0")
		l, f := d.leader(), d.followers()
		n, term := f[0], l.r.View().Term
		n.awaitNext(1)
		d.setFree(n, diskReserve/4)
		d.settle()
		require.NoError(t, n.r.SpendLastRecords())
		next := 1
		for begin := time.Now(); time.Since(begin) < time.Minute; next++ {
			d.produce(p, uint64(next), fmt.Sprintf("record %d", next))
			time.Sleep(500 * time.Millisecond)
		}
		require.Equal(t, uint64(1), n.r.Log().Visible(), "the almost full node accepts no records")
		require.True(t, n.r.Stats().RefusesRecords)
		require.NoError(t, l.r.SetLowest(t.Context(), 1))

		d.setFree(n, diskBytes/2)
		begin := time.Now()
		n.awaitNext(uint64(next))
		require.False(t, n.r.Stats().RefusesRecords)
		took := time.Since(begin)
		t.Logf("caught up after %v", took)
		require.Less(t, took, 2*time.Second)
		d.eventually(func() bool { return n.retainedFrom() == 1 }, "the node applies the retention entry")
		_, msgs := n.read()
		require.Equal(t, numbered(1, next), msgs)
		require.Equal(t, term, l.r.View().Term)
		d.close()
	})
}

// A node whose disk is low but not almost full keeps up. Each segment of records is followed by a retention
// entry that frees a segment.
func TestRetentionLetsANodeWithALowDiskKeepUp(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisks(t)
		p := [16]byte{1}
		next := 0
		put := func(n int) {
			for range n {
				d.produce(p, uint64(next), paddedRecord(next, 10_000))
				next++
			}
		}
		put(60)
		n := d.followers()[0]
		n.awaitNext(uint64(next))
		d.setFree(n, diskReserve*7/8)
		d.settle()
		// Between two segments the node may briefly lack space. It continues with the next ones.
		low := 0
		for i := 0; i < 40 || n.r.Log().Visible() < uint64(next); i++ {
			if n.r.Stats().DiskLow {
				low++
			}
			require.Less(t, i, 80, "the node accepts no records although retention frees space")
			put(7) // a segment
			require.NoError(t, d.leader().r.SetLowest(t.Context(), record.Position(next-60)))
			d.settle()
		}
		require.Greater(t, low, 20, "the node's disk is low most of the time")
		d.awaitEqual()
		d.close()
	})
}
