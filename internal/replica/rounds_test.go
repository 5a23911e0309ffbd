package replica_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// bulkValue returns a record of the size of a proxy's largest batch.
func bulkValue(i int) string { return strings.Repeat(fmt.Sprintf("%04d", i), 240<<10) }

// submitBulk submits n borrowed batches, and overwrites each at once (I40).
func submitBulk(t *testing.T, l *node, n int) (pending []*replica.PendingBatch) {
	for i := range n {
		b := batchOf(bulkValue(i))
		b.IsBorrowed = true
		p, err := l.r.Submit(b)
		require.NoError(t, err)
		clear(b.Parts[0].Records)
		pending = append(pending, p)
	}
	return pending
}

// withSlowSegments delays the operations of one kind on the segments of fs.
func withSlowSegments(fs vfs.FS, kind faultfs.Kind, delay func(bytes int) time.Duration) vfs.FS {
	return faultfs.Wrap(fs, faultfs.When(faultfs.Is(kind), func(op faultfs.Op) (int, error) {
		if strings.HasSuffix(op.Path, ".seg") || strings.HasSuffix(op.Path, ".free") {
			time.Sleep(delay(op.Bytes))
		}
		return -1, nil
	}))
}

// I39: a round of 4 MiB would keep followers that write 7 MiB a second from responding to heartbeats.
func TestBulkWritesDeposeNoLeaderOfSlowDisks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat = 300 * time.Millisecond
			cfg.SegmentBytes = 16 << 20
			cfg.FS = withSlowSegments(cfg.FS, faultfs.Write, func(n int) time.Duration { return time.Duration(n>>16) * 9 * time.Millisecond })
		})
		l := c.leader()
		term := l.r.View().Term
		pending := submitBulk(t, l, 12)
		require.True(t, l.r.IsBacklogged())
		for _, p := range pending {
			_, err := p.Result()
			require.NoError(t, err)
		}
		require.False(t, l.r.IsBacklogged())
		require.Equal(t, term, c.leader().r.View().Term)
	})
}

// I10: the leader loses power within a full round, and a follower later gets the entries from a disk.
func TestAPowerLossInAFullRound(t *testing.T) {
	t.Parallel()
	// Virtual time stands still while a goroutine waits for a lock. So no sync is slow at a start, or while packing trims the log.
	for segment, delay := range map[int64]time.Duration{64 << 10: 0, 16 << 20: 10 * time.Millisecond} {
		testutil.Bubble(t, func(t *testing.T) {
			var currentDelay atomic.Int64
			c := boot(t, 3, func(cfg *replica.Config) {
				cfg.Heartbeat = 300 * time.Millisecond
				cfg.SegmentBytes = segment
				cfg.CacheBytes = 1 << 20
				cfg.FS = withSlowSegments(cfg.FS, faultfs.Sync, func(int) time.Duration { return time.Duration(currentDelay.Load()) })
			})
			l := c.leader()
			away := c.followers()[0]
			require.NoError(t, away.stop())
			const acknowledged = 7
			currentDelay.Store(int64(delay))
			_, err := submitBulk(t, l, 12)[acknowledged-1].Result()
			require.NoError(t, err)
			time.Sleep(delay / 2)
			c.partition(l)
			torn := l.fs.Crash(1)
			currentDelay.Store(0)
			time.Sleep(delay)
			require.NoError(t, l.stop())
			l.fs = torn
			c.heal()
			l.start()
			away.start()
			c.awaitNext(acknowledged)
			c.awaitEqual()
			for _, n := range c.up() {
				_, values := n.read()
				require.GreaterOrEqual(t, len(values), acknowledged)
				for i, value := range values {
					require.True(t, value == bulkValue(i), "record %d of %s", i, n.id)
				}
			}
		})
	}
}

// BenchmarkBulkWithSlowSyncs keeps the five batches of one proxy in flight to a node whose syncs take 10 ms longer.
func BenchmarkBulkWithSlowSyncs(b *testing.B) {
	for _, kib := range []int{256, 960} {
		b.Run(fmt.Sprintf("batch=%dKiB", kib), func(b *testing.B) {
			var syncs atomic.Int64
			dir := b.TempDir()
			l := boot(b, 1, func(cfg *replica.Config) {
				cfg.Heartbeat = 300 * time.Millisecond
				cfg.Dir = dir
				cfg.SegmentBytes = 0
				cfg.FS = withSlowSegments(vfs.OS{}, faultfs.Sync, func(int) time.Duration {
					syncs.Add(1)
					return 10 * time.Millisecond
				})
			}).leader()
			batch := replica.LegacyBatch(uint32(kib), testutil.Batch(slices.Repeat([]string{strings.Repeat("v", 1<<10)}, kib)...), 0)
			batch.IsBorrowed = true
			b.SetBytes(int64(kib) << 10)
			b.ReportAllocs()
			syncs.Store(0)
			var window [record.Window]*replica.PendingBatch
			for i := 0; b.Loop(); i = (i + 1) % len(window) {
				if window[i] != nil {
					_, err := window[i].Result()
					require.NoError(b, err)
				}
				p, err := l.r.Submit(batch)
				require.NoError(b, err)
				window[i] = p
			}
			require.NoError(b, l.r.Drain(b.Context()))
			b.ReportMetric(float64(b.N*kib)/float64(syncs.Load()), "KiB/sync")
		})
	}
}
