package replica_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const nullAge = time.Minute

// compactedCluster has the topic "users", whose tombstones have the age nullAge.
type compactedCluster struct{ sizedCluster }

func withUsers(t *testing.T, nodes, format int, mode record.KeyMode, f func(*testing.T, compactedCluster)) {
	withSizes(t, nodes, func(cfg *replica.Config) { cfg.FirstFormat = format }, func(t *testing.T, c sizedCluster) {
		c.create("users", record.TopicConfig{Keys: mode, TombstoneAge: nullAge})
		f(t, compactedCluster{c})
	})
}

func nullPart(key string, condition *record.KeyCondition) record.Part {
	return record.Part{Topic: "users", Count: 1, Records: replica.Framed(keyedRecord(key, "") + "\xe0\x7f\x01"), If: condition}
}

// usersPart returns a value for a key like "ann", a null value for "ann=", and a tombstone for "-ann".
func usersPart(key string) record.Part {
	if name, isNull := strings.CutSuffix(key, "="); isNull {
		return nullPart(name, nil)
	}
	if name, isDeletion := strings.CutPrefix(key, "-"); isDeletion {
		return keyedPart("users", name, "", nil)
	}
	return keyedPart("users", key, "v", nil)
}

func (c compactedCluster) write(keys ...string) {
	for _, key := range keys {
		_, err := c.appendGroup(usersPart(key))
		require.NoError(c.t, err)
	}
}

func (c compactedCluster) setKeys(mode record.KeyMode) {
	require.NoError(c.t, c.leader().r.UpdateTopic(c.t.Context(), "users", record.TopicConfig{Keys: mode}, record.SetsKeys))
}

// requireShown compares what a read by offset and a scan get on each node. It has a letter for each offset: v for a value,
// t for a tombstone, p for a placeholder, and a dot for a hole.
func (c compactedCluster) requireShown(want string) {
	c.t.Helper()
	c.awaitEqual()
	for _, n := range c.up() {
		topics := n.r.Topics()
		t, err := topics.Find("users")
		require.NoError(c.t, err)
		shown := []byte(strings.Repeat(".", int(t.Next)))
		for at := record.Offset(0); at < t.Next; {
			batches, err := topics.Records.ReadFrom(t, at, 0, func(n int) []byte { return make([]byte, n) })
			require.NoError(c.t, err)
			noteKinds(shown, batches[0])
			at = batches[0].Next()
		}
		require.Equal(c.t, want, string(shown), "by offset on %s", n.id)
		require.Equal(c.t, want, c.scanned(n, nil), "by a scan on %s", n.id)
	}
}

func (c compactedCluster) scanned(n *node, hold *catalog.Hold) string {
	t, err := n.r.Topics().Find("users")
	require.NoError(c.t, err)
	shown := []byte(strings.Repeat(".", int(t.Next)))
	scanner := n.r.Topics().Records.Scan(hold, 0, func(id uint64) bool { return id == t.ID })
	for {
		b, err := scanner.Peek(t.PositionAfter)
		require.NoError(c.t, err)
		if b == nil {
			return string(shown)
		}
		noteKinds(shown, b.Batch)
		scanner.Advance()
	}
}

func noteKinds(shown []byte, b record.Batch) {
	for at, rest := b.First, b.Records; len(rest) > 0; at++ {
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		switch {
		case record.IsTombstone(rec):
			shown[at] = 't'
		case record.IsPlaceholder(rec):
			shown[at] = 'p'
		default:
			shown[at] = 'v'
		}
	}
}

// requireNoPass lets several ages go by, in which compaction must rest.
func (c compactedCluster) requireNoPass() {
	c.t.Helper()
	passedAt := c.topic("users").Keys.PassedAt
	time.Sleep(3 * nullAge)
	require.Equal(c.t, passedAt, c.topic("users").Keys.PassedAt, "a pass has run although nothing has changed")
}

func TestEarlierNullValuesBecomeTombstones(t *testing.T) {
	t.Parallel()
	for _, mode := range []record.KeyMode{record.NoKeys, record.KeysHistory} {
		t.Run(mode.String(), func(t *testing.T) {
			withUsers(t, 3, replica.Format, mode, func(t *testing.T, c compactedCluster) {
				c.write("ann", "ann=", "bob", "eve=", "eve")
				c.compactNow("")
				c.write("bob=", "joe")
				time.Sleep(2 * nullAge)
				c.requireShown("vvvvvvv")
				if mode == record.KeysHistory {
					histories{"ann": {0, 1}, "bob": {2, 5}}.requireOn(c.cluster, "users")
				}
				backup := c.leader().r.Topics().Holds.HoldForBackup("a backup")

				c.setKeys(record.KeysNewest)
				require.Equal(t, "vvvvvvv", c.scanned(c.leader(), backup), "the backup has the earlier settings")
				backup.Release()
				want := histories{"ann": nil, "bob": nil, "eve": {4}, "joe": {6}}
				want.requireOn(c.cluster, "users")
				c.compactNow("users")
				time.Sleep(nullAge / 2)
				c.requireShown(".t.tvtv")
				time.Sleep(3 * nullAge)
				c.requireShown("....v.v")
				want.requireOn(c.cluster, "users")
				require.EqualValues(t, 6, c.topic("users").Keys.Horizon)
				c.requireNoPass()
			})
		})
	}
}

func TestLookupsNeedNoNewKeyFiles(t *testing.T) {
	t.Parallel()
	withUsers(t, 1, replica.Format, record.KeysHistory, func(t *testing.T, c compactedCluster) {
		c.write("ann", "ann=", "bob")
		c.compactNow("")
		topics := c.leader().r.Topics()
		lookup := catalog.Lookup{Hash: record.HashKey([]byte("ann"))}
		require.NoError(t, topics.Keys.Refresh(&lookup, "users"))
		require.True(t, lookup.Exists)

		c.setKeys(record.KeysNewest)
		require.NoError(t, topics.Keys.Refresh(&lookup, "users"))
		require.False(t, lookup.Exists)
		offsets, err := c.leader().history("users", "bob")
		require.NoError(t, err)
		require.Equal(t, []record.Offset{2}, offsets)
		users := c.topic("users")
		require.True(t, users.HasOutdatedRows(&topics.View().Runs[0]), "the leader has been too quick for this test")
	})
}

func TestANativeNullValueDeletesItsKeyAtOnce(t *testing.T) {
	t.Parallel()
	withUsers(t, 1, replica.Format, record.KeysNewest, func(t *testing.T, c compactedCluster) {
		c.write("ann", "ann=")
		c.requireShown("vt")
		_, err := c.appendGroup(keyedPart("users", "ann", "v", &record.KeyCondition{Expect: record.ExpectPresent}))
		require.ErrorAs(t, err, new(apierr.KeyConflict))
		_, err = c.appendGroup(keyedPart("users", "ann", "v", &record.KeyCondition{Expect: record.ExpectAbsent}))
		require.NoError(t, err)
	})
}

func TestTombstonesStayButNewNullValuesDeleteNothingWithAHistory(t *testing.T) {
	t.Parallel()
	withUsers(t, 1, replica.Format, record.KeysHistory, func(t *testing.T, c compactedCluster) {
		c.write("ann", "ann=", "bob")
		c.compactNow("")
		c.setKeys(record.KeysNewest)
		c.setKeys(record.KeysHistory)
		c.write("bob=")
		want := histories{"ann": nil, "bob": {2, 3}}
		want.requireOn(c.cluster, "users")
		c.compactNow("users")
		time.Sleep(3 * nullAge)
		c.requireShown("..vv")
		want.requireOn(c.cluster, "users")
	})
}

// K2
func TestAReaderFromTheTimeOfTheHistoryLearnsOfAMissedNullValue(t *testing.T) {
	t.Parallel()
	withUsers(t, 1, replica.Format, record.KeysHistory, func(t *testing.T, c compactedCluster) {
		c.write("ann", "ann=", "bob", "-bob")
		c.compactNow("users")
		time.Sleep(2 * nullAge)
		clean := c.topic("users").Keys.Clean
		require.EqualValues(t, 4, c.topic("users").Keys.Horizon)

		c.setKeys(record.KeysNewest)
		c.compactNow("users")
		c.requireNoPass()
		c.requireShown(".t..") // no horizon could tell a reader at offset 1 from a new one

		c.write("eve")
		c.compactNow("users")
		time.Sleep(nullAge / 2)
		c.requireShown(".t..v")
		time.Sleep(nullAge)
		c.requireShown("....v")
		keys := c.topic("users").Keys
		require.True(t, keys.HasPassed(1, clean))
		require.False(t, keys.HasPassed(0, keys.Clean))
	})
}

func TestAnErasureKeepsWhatANullValueWasAtThatTime(t *testing.T) {
	t.Parallel()
	withUsers(t, 3, replica.Format, record.KeysHistory, func(t *testing.T, c compactedCluster) {
		erase := func(offset record.Offset) error {
			_, err := c.leader().r.Erase(t.Context(), "users", manifest.Erase{Ranges: []manifest.Range{{From: offset, To: offset + 1}}})
			return err
		}
		c.write("ann=", "bob=", "eve")
		require.NoError(t, erase(0))
		c.setKeys(record.KeysNewest)
		require.NoError(t, erase(1))
		err := erase(0)
		require.True(t, err == nil || errors.Is(err, replica.ErrTooManyErasures), err)
		want := histories{"ann": {0}, "bob": nil}
		for range 2 {
			c.requireShown("ptv")
			want.requireOn(c.cluster, "users")
			c.compactNow("users")
		}
	})
}

func TestTheSwitchToFormat5MakesTombstones(t *testing.T) {
	t.Parallel()
	withUsers(t, 3, entry.FormatExtended, record.KeysNewest, func(t *testing.T, c compactedCluster) {
		c.write("ann", "ann=", "bob", "-eve")
		c.compactNow("users")
		time.Sleep(2 * nullAge)
		c.requireShown(".vvt")
		c.write("joe")
		c.compactNow("users")
		time.Sleep(2 * nullAge)
		c.requireShown(".vv.v")

		require.NoError(t, c.leader().r.SwitchTo(entry.Format5))
		histories{"ann": nil, "bob": {2}}.requireOn(c.cluster, "users")
		time.Sleep(nullAge / 2)
		c.requireShown(".tv.v")
		time.Sleep(nullAge)
		c.requireShown("..v.v")
	})
}

func TestTheLastRecordStaysUntilAnotherFollows(t *testing.T) {
	t.Parallel()
	withUsers(t, 3, replica.Format, record.KeysNewest, func(t *testing.T, c compactedCluster) {
		c.write("ann", "bob", "-eve", "-bob")
		c.compactNow("users")
		time.Sleep(2 * nullAge)
		c.requireShown("v..t")
		old := c.leader()
		require.NoError(t, old.stop())
		old.start()
		c.requireNoPass()

		_, err := c.leader().r.Erase(t.Context(), "users", manifest.Erase{Ranges: []manifest.Range{{From: 0, To: 1}}})
		require.NoError(t, err)
		c.compactNow("users")
		c.requireShown("p..t")

		c.write("-joe")
		time.Sleep(nullAge / 2)
		c.requireShown("p...t")
		c.compactNow("users")
		time.Sleep(2 * nullAge)
		c.requireShown("p...t")
		c.requireNoPass()
	})
}

func TestAnErasedKeyDoesNotStayAsTheLastRecord(t *testing.T) {
	t.Parallel()
	for name, erase := range map[string]func(compactedCluster){
		"by the erasure's tombstone": func(c compactedCluster) {
			p, err := c.leader().r.SubmitTombstone(c.t.Context(), "users", 0, []byte("<secret>"))
			require.NoError(c.t, err)
			_, err = p.Result()
			require.NoError(c.t, err)
		},
		"by erasing an old tombstone": func(c compactedCluster) {
			c.write("-<secret>")
			c.compactNow("users")
			time.Sleep(2 * nullAge)
			c.requireShown("v.t")
			_, err := c.leader().r.Erase(c.t.Context(), "users", manifest.Erase{Ranges: []manifest.Range{{From: 2, To: 3}}})
			require.NoError(c.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withUsers(t, 1, replica.Format, record.KeysNewest, func(t *testing.T, c compactedCluster) {
				c.write("ann", "<secret>")
				erase(c)
				c.compactNow("users")
				time.Sleep(2 * nullAge)
				c.requireShown("v..")
				require.False(t, c.leader().hasOnDisk("<secret>"))
			})
		})
	}
}
