package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// withOldUsers is withUsers for nodes of an older release. migrate starts all of them again with this one.
func withOldUsers(t *testing.T, format int, mode record.KeyMode, f func(t *testing.T, c compactedCluster, migrate func())) {
	withSizes(t, 3, func(cfg *replica.Config) { cfg.FirstFormat = format }, func(t *testing.T, sized sizedCluster) {
		c := compactedCluster{sized}
		c.create("users", record.TopicConfig{Keys: mode, TombstoneAge: nullAge})
		f(t, c, func() {
			format = replica.Format
			c.restartAll()
			require.Equal(t, replica.Format, c.leader().r.Topics().Format())
		})
	})
}

func (c compactedCluster) restartAll() {
	c.awaitEqual()
	nodes := c.up()
	for _, n := range nodes {
		require.NoError(c.t, n.stop())
	}
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.await("ready", func(v replica.View) bool { return v.Ready })
	}
}

func TestTheMigrationKeepsTheKeysWithNullValues(t *testing.T) {
	t.Parallel()
	for _, format := range []int{entry.FormatTables, entry.FormatExtended} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			withOldUsers(t, format, record.KeysNewest, func(t *testing.T, c compactedCluster, migrate func()) {
				c.write("ann", "ann=", "bob")
				c.compactNow("users") // ann's null value is in a pack, and the others are in the log
				c.write("eve=", "joe=")
				migrate()
				want := histories{"ann": {1}, "bob": {2}, "eve": {3}, "joe": {4}}
				want.requireOn(c.cluster, "users")
				c.requireShown(".vvvv")

				c.write("bob=", "joe=", "kim")
				want["bob"], want["joe"] = nil, nil
				want.requireOn(c.cluster, "users")
				c.compactNow("users")
				time.Sleep(3 * nullAge)
				c.requireShown(".v.v...v")

				// Such a change makes tombstones of all other null values.
				c.setKeys(record.KeysHistory)
				c.write("kim=", "liz")
				c.setKeys(record.KeysNewest)
				want["kim"] = nil
				for _, n := range c.up() {
					require.NoError(t, n.r.Checkpoint())
				}
				c.restartAll()
				c.compactNow("users")
				time.Sleep(3 * nullAge)
				c.requireShown(".v.v.....v")
				want.requireOn(c.cluster, "users")
			})
		})
	}
}

func TestAfterTheMigrationTheChangeToNewestStillMakesTombstones(t *testing.T) {
	t.Parallel()
	withOldUsers(t, entry.FormatExtended, record.KeysHistory, func(t *testing.T, c compactedCluster, migrate func()) {
		c.write("ann", "ann=")
		migrate()
		histories{"ann": {0, 1}}.requireOn(c.cluster, "users")
		c.setKeys(record.KeysNewest)
		histories{"ann": nil}.requireOn(c.cluster, "users")
	})
}

func TestARestoreKeepsTheKeysWithNullValues(t *testing.T) {
	t.Parallel()
	for _, isMigrated := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			b := bootBucket(t, 1, buckettest.New("s3://b/logd"), func(c *replica.Config) { c.FirstFormat = entry.FormatExtended })
			c := compactedCluster{sized(b.cluster)}
			c.create("users", record.TopicConfig{Keys: record.KeysNewest})
			c.write("ann", "ann=")
			if isMigrated {
				b.restartWith(nil, b.up()...)
			}
			c.write("bob=")
			time.Sleep(time.Minute)
			b.awaitSaved()
			require.Equal(t, isMigrated, restorePoint(t, b.store).Format() == replica.Format)
			b.close()

			r, fs := restoreOf(b.store, nil)
			out, err := r.Run(t.Context())
			require.NoError(t, err)
			c = compactedCluster{sized(startEvicting(t, fs, out.NodeID, nil).c)}
			c.write("eve=")
			c.compactNow("users")
			want := histories{"ann": {1}, "bob": {2}, "eve": nil}
			if isMigrated {
				want["bob"] = nil
			}
			want.requireOn(c.cluster, "users")
		})
	}
}

func TestACopyKeepsTheNullValuesThatItsSourceKeeps(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		source := entry.SourceTombstones{NullsEnd: 4, KeptNullsEnd: 2}
		c.bind(record.KeysNewest, entry.SourceKeys{}, source)
		c.copyRecords("ann=", "bob=", "eve=", "joe")
		c.bind(record.KeysNewest, entry.SourceKeys{}, source)
		c.requireShown("vvtv")
		c.promote()
		c.compactNow("users")
		histories{"ann": {0}, "bob": {1}, "eve": nil}.requireOn(c.cluster, "users")
	})
}

func TestAPromotedCopyKeepsNoNullValueOfItsOwn(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		c.bind(record.KeysNewest, entry.SourceKeys{}, entry.SourceTombstones{KeptNullsEnd: 9})
		c.copyRecords("ann=")
		c.promote()
		c.write("bob=")
		histories{"ann": {0}, "bob": nil}.requireOn(c.cluster, "users")
	})
}

func keepingBinding(end record.Offset) entry.MirrorChange {
	config := record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: nullAge}
	binding := entry.Binding{Name: "users", SourceID: usersSourceID, Config: config, Tombstones: entry.SourceTombstones{KeptNullsEnd: end}}
	return entry.MirrorChange{Op: entry.Bind, Peer: otherCluster, Bindings: []entry.Binding{binding}}
}

// A target that was switched to format 5 before its source has made tombstones, and then got further null values.
func TestACopyRevivesNoKey(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		c.bind(record.KeysNewest, entry.SourceKeys{}, entry.SourceTombstones{})
		c.copyRecords("ann=", "bob=", "eve=", "joe=")
		c.bind(record.KeysNewest, entry.SourceKeys{}, entry.SourceTombstones{NullsEnd: 1})
		c.bind(record.KeysNewest, entry.SourceKeys{}, entry.SourceTombstones{NullsEnd: 3, KeptNullsEnd: 2})
		c.requireShown("tvtv")

		verdict, err := c.leader().r.ChangeMirror(t.Context(), keepingBinding(4))
		require.NoError(t, err)
		require.Equal(t, machine.Conflict, verdict)
		c.requireShown("tvtv")
	})
}

// I29.
func TestAnEntryOfANewerFormatWaitsForTheSwitch(t *testing.T) {
	t.Parallel()
	withSizes(t, 3, func(c *replica.Config) { c.FirstFormat = entry.Format5 }, func(t *testing.T, sized sizedCluster) {
		c := compactedCluster{sized}
		c.changeMirror(entry.MirrorChange{Op: entry.Follow, Patterns: []string{"users"}})
		_, err := c.leader().r.ChangeMirror(t.Context(), keepingBinding(1))
		require.ErrorAs(t, err, new(apierr.Precondition))
		require.ErrorContains(t, err, "logd operator upgrade")
		_, err = c.followers()[0].r.ChangeMirror(t.Context(), keepingBinding(1))
		require.ErrorAs(t, err, new(*replica.NotLeaderError), "a follower may lag behind the switch")

		require.NoError(t, c.leader().r.Upgrade(t.Context()))
		c.changeMirror(keepingBinding(1))
	})
}
