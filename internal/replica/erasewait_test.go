package replica_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// scanHeldValues returns all records below a position, as a backup reads them.
func (n *node) scanHeldValues(hold *catalog.Hold, end record.Position) (values []string) {
	for s := n.r.Topics().Records.Scan(hold, 0, func(uint64) bool { return true }); ; s.Advance() {
		b, err := s.Peek(end)
		require.NoError(n.c.t, err)
		if b == nil {
			return values
		}
		more, _ := testutil.Records[string](b.Records)
		values = append(values, more...)
	}
}

func TestErasuresWaitForABackupAndGiveItPlaceholders(t *testing.T) {
	t.Parallel()
	for place, pause := range map[string]time.Duration{"log": time.Second, "packs": 10 * time.Second} {
		t.Run(place, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, w := bootPacked(t, 3, nil), written{}
				w.write(c, 10, "a")
				time.Sleep(pause)
				n := c.followers()[0]
				hold := n.r.Topics().Holds.HoldForBackup("the nightly backup")
				require.Equal(t, place == "packs", hold.Packed > 0)
				require.NoError(t, c.leader().r.TrimTopic(t.Context(), "a", 0, 5))

				var purge uint64
				for _, offset := range []record.Offset{20, 7} {
					purge = w.eraseOne(c, "a", offset)
					time.Sleep(30 * time.Second)
					require.Empty(t, n.r.Topics().View().Erasures, "the manifest has forgotten the erasure")
					require.Equal(t, w["a"], n.scanHeldValues(hold, 30))
					pending, err := c.leader().r.Unpurged(t.Context(), purge)
					require.NoError(t, err)
					require.Equal(t, map[string]string{n.id: "waits up to two hours for the nightly backup"}, pending)
				}

				later := n.r.Topics().Holds.HoldForBackup("a later backup")
				defer later.Release()
				hold.Release()
				c.eventually(func() bool { return c.confirmsPurge(purge, "<a 4>", "<a 7>", "<a 20>") }, "purged")
				require.False(t, later.HasEnded())
			})
		})
	}
}

func TestABackupDelaysAnErasureByTwoHoursAtMost(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 1, nil), written{}
		topics := c.leader().r.Topics()
		w.write(c, 10, "a")
		ofLog := topics.Holds.HoldForBackup("a backup of the log")
		time.Sleep(10 * time.Second)
		ofPacks := topics.Holds.HoldForBackup("a backup of packs")
		time.Sleep(5 * time.Minute) // the time before the erasure does not count
		purge := w.eraseOne(c, "a", 7)
		time.Sleep(time.Minute)
		later := topics.Holds.HoldForBackup("a later backup")
		defer later.Release()
		w.write(c, 1, "a")

		time.Sleep(catalog.MaxErasureDelay - 2*time.Minute)
		require.False(t, ofLog.HasEnded() || ofPacks.HasEnded())
		require.False(t, c.confirmsPurge(purge))
		time.Sleep(3 * time.Minute)
		require.True(t, c.confirmsPurge(purge, "<a 7>"))
		require.False(t, later.HasEnded(), "it has no file that the erasure removes")
		require.Empty(t, topics.Holds.AwaitedBackup())
	})
}

func TestALowDiskEndsABackupThatDelaysAnErasure(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f, w := bootFull(t, 1, replica.Format), written{}
		w.write(f.cluster, 10, "a")
		hold := f.leader().r.Topics().Holds.HoldForBackup("a backup")
		purge := w.eraseOne(f.cluster, "a", 7)
		time.Sleep(30 * time.Second)
		require.False(t, f.confirmsPurge(purge))
		_ = f.fill("other")
		require.True(t, hold.HasEnded())
		f.eventually(func() bool { return f.confirmsPurge(purge, "<a 7>") }, "purged")
	})
}

// slowPackingFS makes the packer's tasks take virtual time.
type slowPackingFS struct {
	vfs.FS
	isSlow *atomic.Bool
}

func (s slowPackingFS) Create(name string) (vfs.File, error) {
	if s.isSlow.Load() && strings.Contains(name, "packs/") {
		time.Sleep(time.Second)
	}
	return s.FS.Create(name)
}

func TestAnErasureOvertakesTheCompactionOfOtherTopics(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	const others, rounds = 8, 24
	for name, tc := range map[string]struct {
		keys      record.KeyMode
		headStart time.Duration // of the other topics' pass
	}{
		"no keys, a pass runs":  {record.NoKeys, 10 * time.Second},
		"keys, passes are due":  {record.KeysHistory, 0},
		"keys, a pass runs":     {record.KeysHistory, 10 * time.Second},
		"keys, within the pass": {record.KeysNewest, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			var isSlow atomic.Bool
			withSizes(t, 1, func(c *replica.Config) { c.FS = slowPackingFS{c.FS, &isSlow} }, func(t *testing.T, c sizedCluster) {
				n := c.leader()
				put := func(key, value string) {
					_, err := c.appendGroup(keyedPart("people", key, value, nil))
					require.NoError(t, err)
				}
				c.create("people", record.TopicConfig{Keys: min(tc.keys, record.KeysHistory)})
				put("<ann>", "<secret>")
				put("<bob>", "<kept>")
				var names []string
				for i := range others {
					names = append(names, fmt.Sprint("other", i))
					c.create(names[i], keepsHistory)
				}
				for round := range rounds { // each replaces one key of the last, so the pass copies every pack
					for _, name := range names {
						_, err := n.submitAndWait(noisyKeys(c.noise, name, 7*round, 7*round+8, 4000))
						require.NoError(t, err)
					}
				}
				c.pack()
				time.Sleep(10 * time.Second)

				isSlow.Store(true)
				if tc.keys == record.KeysNewest {
					c.setNewest("people")
				}
				for _, name := range names {
					c.setNewest(name)
				}
				time.Sleep(tc.headStart)
				if tc.keys != record.NoKeys {
					put("<ann>", "")
				}
				began := time.Now()
				purge, err := n.r.Erase(t.Context(), "people", manifest.Erase{Ranges: []manifest.Range{{To: 1}}})
				require.NoError(t, err)
				await := func(isDone func() bool) time.Duration {
					require.Eventually(t, isDone, 10*time.Minute, time.Second)
					return time.Since(began)
				}
				erasure := await(func() bool { return n.r.Packer().Status().Purged >= purge })
				if tc.keys != record.NoKeys {
					require.Equal(t, []record.Offset{1, 2}, n.storedOffsets("people"))
				}
				var compaction time.Duration
				for _, name := range names {
					compaction = await(func() bool { return c.topic(name).Keys.Clean == 8*rounds })
					require.Len(t, n.storedOffsets(name), 7*rounds+1, "the pass continues")
				}
				require.Less(t, erasure, compaction/4)
				require.True(t, c.confirmsPurge(purge, "<secret>"))
				require.Empty(t, n.r.Packer().Report().Failure)
			})
		})
	}
}
