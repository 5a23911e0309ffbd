package replica_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestNotErasedOutlastsThePurgeAndTheLeader(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 3, nil)
		require.NoError(t, c.leader().r.CreateTopic(t.Context(), "k", record.TopicConfig{Keys: record.KeysHistory}, 0))
		_, err := c.appendGroup(keyedPart("k", "ann", "<secret>", nil), keyedPart("k", "bob", "<secret>", nil), keyedPart("k", "eve", "kept", nil))
		require.NoError(t, err)
		update := func(key string, expected record.Offset) (record.Offset, error) {
			part := keyedPart("k", key, "new", &record.KeyCondition{Expect: record.ExpectOffset, Offset: expected, NotErased: true})
			copy(part.Key[:], key)
			return c.appendGroup(part)
		}
		first, err := update("bob", 1)
		require.NoError(t, err)
		purge, err := c.leader().r.Erase(t.Context(), "k", manifest.Erase{Ranges: []manifest.Range{{To: 2}}})
		require.NoError(t, err)

		check := func() {
			t.Helper()
			_, err := update("ann", 0)
			require.Equal(t, apierr.KeyConflict{Topic: "k", TopicID: 2, Key: "ann", Exists: true, IsErased: true}, err)
			again, err := update("bob", 1)
			require.NoError(t, err)
			require.Equal(t, first, again, "a retry is still a duplicate")
		}
		check()
		c.eventually(func() bool { return c.confirmsPurge(purge, "<secret>") }, "purged")
		check()
		leader := c.leader()
		require.NoError(t, leader.stop())
		check()
		leader.start()

		last, err := update("eve", 2)
		require.NoError(t, err)
		histories{"ann": {0}, "bob": {1, first}, "eve": {2, last}}.requireOn(c, "k")
	})
}
