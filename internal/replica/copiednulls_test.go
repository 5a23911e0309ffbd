package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

const usersSourceID = 7

// withCopyOfUsers is withUsers for a cluster that follows otherCluster. The copy is empty and not yet bound.
func withCopyOfUsers(t *testing.T, f func(*testing.T, compactedCluster)) {
	withSizes(t, 1, nil, func(t *testing.T, sized sizedCluster) {
		c := compactedCluster{sized}
		c.changeMirror(entry.MirrorChange{Op: entry.Follow, Patterns: []string{"users"}})
		f(t, c)
	})
}

func (c compactedCluster) changeMirror(change entry.MirrorChange) {
	change.Peer = otherCluster
	verdict, err := c.leader().r.ChangeMirror(c.t.Context(), change)
	require.NoError(c.t, err)
	require.Equal(c.t, machine.Accepted, verdict)
}

func (c compactedCluster) promote() {
	c.changeMirror(entry.MirrorChange{Op: entry.Promote, Patterns: []string{"users"}})
}

func (c compactedCluster) bind(mode record.KeyMode, keys entry.SourceKeys, tombstones entry.SourceTombstones) {
	config := record.TopicConfig{Keys: mode, TombstoneAge: nullAge}
	binding := entry.Binding{Name: "users", SourceID: usersSourceID, Config: config, Keys: keys, Tombstones: tombstones}
	c.changeMirror(entry.MirrorChange{Op: entry.Bind, Bindings: []entry.Binding{binding}})
}

// copyRecords is write for a mirror.
func (c compactedCluster) copyRecords(keys ...string) {
	for _, key := range keys {
		batch := record.Batch{First: c.topic("users").Next, Count: 1, Records: usersPart(key).Records, Timestamp: time.Now().UnixNano()}
		copied := []entry.CopiedBatch{{Topic: "users", SourceID: usersSourceID, Batch: batch}}
		require.NoError(c.t, c.leader().r.Copy(c.t.Context(), otherCluster, copied))
	}
}

func TestAPromotionMakesTombstonesOfCopiedNullValues(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		c.bind(record.KeysNewest, entry.SourceKeys{}, entry.SourceTombstones{}) // as from a source in format 4
		c.copyRecords("ann", "ann=", "bob")
		c.compactNow("users")
		c.copyRecords("bob=", "eve")
		c.requireShown(".vvvv")

		c.promote()
		want := histories{"ann": nil, "bob": nil, "eve": {4}}
		want.requireOn(c.cluster, "users")
		c.compactNow("users")
		time.Sleep(nullAge / 2)
		c.requireShown(".t.tv")
		time.Sleep(3 * nullAge)
		c.requireShown("....v")
		want.requireOn(c.cluster, "users")
	})
}

func TestACopyTakesNoNullValueBeyondItsEndForATombstone(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		c.bind(record.KeysHistory, entry.SourceKeys{}, entry.SourceTombstones{})
		c.copyRecords("ann", "ann=", "bob=")
		c.bind(record.KeysHistory, entry.SourceKeys{}, entry.SourceTombstones{NullsEnd: 2})
		c.requireShown("vtv")
		c.bind(record.KeysHistory, entry.SourceKeys{}, entry.SourceTombstones{NullsEnd: 9, ErasedEnd: 9})
		c.promote()
		c.write("eve=")
		histories{"ann": nil, "bob": nil, "eve": {3}}.requireOn(c.cluster, "users")
		require.Zero(t, c.topic("users").Keys.ErasedEnd)
	})
}

// K2
func TestAReaderOfAFirstCopyLearnsOfAMissedNullValue(t *testing.T) {
	t.Parallel()
	withCopyOfUsers(t, func(t *testing.T, c compactedCluster) {
		const clean = 3 // from the source's time with a history
		c.bind(record.KeysNewest, entry.SourceKeys{Clean: clean}, entry.SourceTombstones{NullsEnd: 2, MinHorizon: clean + 1})
		c.copyRecords("ann", "-ann", "bob", "eve")
		c.compactNow("users")
		time.Sleep(3 * nullAge)
		c.requireShown("..vv")
		keys := c.topic("users").Keys
		require.True(t, keys.HasPassed(1, clean))
	})
}
