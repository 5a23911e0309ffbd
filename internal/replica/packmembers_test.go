package replica_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// slowPacks is a disk on which each new pack takes a while.
type slowPacks struct{ vfs.FS }

func (d slowPacks) Create(name string) (vfs.File, error) {
	if strings.Contains(name, "packs/") {
		time.Sleep(400 * time.Millisecond)
	}
	return d.FS.Create(name)
}

func TestASlowNodeIsPromotedUnderSteadyWrites(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, func(c *replica.Config) {
			if c.ID == nodeID(4) {
				c.FS = slowPacks{c.FS}
			}
		}), written{}
		l := c.leader().r
		writeRun := func() {
			w.write(c, 1, "a")
			l.Packer().FlushSoon()
			time.Sleep(2 * time.Second)
		}
		for range 7 {
			writeRun()
		}
		joiner := c.startBound(nodeID(4), testCluster)
		require.NoError(t, l.AddNonvoter(t.Context(), joiner.id))
		time.Sleep(time.Second)
		require.ErrorAs(t, l.Promote(t.Context(), joiner.id), new(*packer.LackingError))
		require.Positive(t, joiner.r.Stats().Packs.MissingBytes)
		for range 6 {
			writeRun()
		}
		w.write(c, 1, "a")
		l.Packer().FlushSoon()
		time.Sleep(100 * time.Millisecond)
		require.Positive(t, joiner.r.Stats().Packs.MissingBytes, "it lacks the newest run")
		require.NoError(t, l.Promote(t.Context(), joiner.id))
		w.requireOn(c, "a", 0)
	})
}

func TestAResentBatchGetsItsOffsetsFromPacks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 1, nil)
		written{}.write(c, 1, "b")
		l := c.leader().r
		for range 2 {
			pending, err := l.Submit(replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{1}}, Count: 2, Timestamp: time.Now().UnixNano(), Parts: []record.Part{
				{Topic: "a", Count: 1, Records: replica.Framed("x")}, {Topic: "b", Count: 1, Records: replica.Framed("y")},
			}})
			require.NoError(t, err)
			got, err := pending.Wait(t.Context())
			require.NoError(t, err)
			require.NoError(t, got.Parts[0].Err)
			require.EqualValues(t, 3, got.Parts[1].Offset)
			time.Sleep(10 * time.Second)
			require.EqualValues(t, 5, l.Topics().View().Packed)
		}
	})
}

func TestTheLargestTopicHoldsMost(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 1, nil), written{}
		l := c.leader().r
		require.NoError(t, l.CreateTopic(t.Context(), "oldest", record.TopicConfig{RetainAge: time.Hour}, 0))
		w.write(c, 1, "oldest")
		w.write(c, 30, "large")
		time.Sleep(3 * time.Second)
		require.Greater(t, l.Stats().Packs.Unpacked, int64(93*200))
		require.Equal(t, 3*time.Second, l.Stats().Packs.UnpackedAge.Round(time.Second))
		time.Sleep(10 * time.Second)
		require.Zero(t, l.Stats().Packs.Unpacked)
		for _, want := range []string{"large", "oldest"} {
			holder, _ := l.Topics().Space.Holder()
			require.Equal(t, want, holder)
			require.NoError(t, l.DeleteTopic(t.Context(), want, 0))
		}
		require.True(t, l.Stats().Packs.IsPurging)
	})
}
