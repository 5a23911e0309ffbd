package replica_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// I10: all disks fail at their nth change, and lose what was not synced. Meanwhile a topic gets compressed and plain parts,
// and the nodes take checkpoints. n rises until the writes are done first. LOGD_FULL=1 tries every n.
func TestCompressedPartsSurviveAPowerLossAtEveryWrite(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	step := int64(7)
	if os.Getenv("LOGD_FULL") != "" {
		step = 1
	}
	const writes = 9
	for n, acknowledged := int64(1), 0; acknowledged < writes && !t.Failed(); n += step {
		testutil.Bubble(t, func(t *testing.T) { acknowledged = losePowerAmongCompressedParts(t, n, writes) })
	}
}

// losePowerAmongCompressedParts returns how many writes were acknowledged before the nth change of the disks.
func losePowerAmongCompressedParts(t *testing.T, n int64, writes int) (acknowledged int) {
	var changes atomic.Int64
	var isArmed atomic.Bool
	c := boot(t, 3, func(cfg *replica.Config) {
		cfg.SegmentBytes, cfg.CheckpointEntries = 4096, 4
		isLate := func(faultfs.Op) bool { return isArmed.Load() && changes.Add(1) >= n }
		isChange := faultfs.Is(faultfs.Create, faultfs.Write, faultfs.Sync, faultfs.SyncDir, faultfs.Rename, faultfs.Remove)
		cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.All(isChange, isLate), faultfs.Fail(errors.New("no power"))))
	})
	nodes, leader := c.up(), c.leader().r
	require.NoError(t, leader.CreateTopic(t.Context(), "events", record.TopicConfig{}, 0))
	recordAt := func(offset int) string { return fmt.Sprint(offset, strings.Repeat(" ", entry.MinCompressedBytes)) }
	compressionAt := func(offset int) record.Compression {
		return []record.Compression{record.Zstd, record.Zstd, record.NoCompression}[offset%3]
	}
	write := func(offset int) error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := leader.UpdateTopic(ctx, "events", record.TopicConfig{Compression: compressionAt(offset)}, record.SetsCompression); err != nil {
			return err
		}
		parts := []record.Part{{Topic: "events", Count: 1, Records: testutil.Batch(recordAt(offset))}}
		pending, err := leader.Submit(replica.Batch{Count: 1, Parts: parts, Timestamp: time.Now().UnixNano()})
		if err != nil {
			return err
		}
		result, err := pending.Wait(ctx)
		if err != nil {
			return err
		}
		return result.Parts[0].Err
	}
	isArmed.Store(true)
	for ; acknowledged < writes; acknowledged++ {
		if err := write(acknowledged); err != nil {
			require.GreaterOrEqual(t, changes.Load(), n, "a write has failed before the disks: %v", err)
			break
		}
	}
	for _, member := range nodes {
		member.losePower(uint64(n))
	}
	isArmed.Store(false)
	for _, member := range nodes {
		member.start()
	}
	_, err := c.leader().r.ReadIndex(t.Context())
	require.NoError(t, err)
	c.awaitEqual()

	for _, member := range nodes {
		topics := member.r.Topics()
		events, err := topics.Find("events")
		require.NoError(t, err)
		require.GreaterOrEqual(t, int(events.Next), acknowledged, "after change %d on %s", n, member.id)
		for offset := range int(events.Next) {
			batches, err := topics.Records.Read(events, record.Offset(offset), 1, func(n int) []byte { return make([]byte, n) })
			require.NoError(t, err)
			require.True(t, string(batches[0].Records) == string(testutil.Batch(recordAt(offset))), "offset %d after change %d on %s", offset, n, member.id)
			stored, err := member.r.Log().BatchAt(uint64(offset)) // the log has no other topic
			require.NoError(t, err)
			require.Equal(t, compressionAt(offset) == record.Zstd, stored.Decoded != 0, "offset %d", offset)
		}
	}
	return acknowledged
}
