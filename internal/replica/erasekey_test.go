package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestATombstoneDoesNotBlockAnErasureOnLowDisks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d, ctx := bootDisks(t), t.Context()
		defer d.close()
		require.NoError(t, d.leader().r.CreateTopic(ctx, "t", record.TopicConfig{Keys: record.KeysHistory}, 0))
		_, err := d.appendGroup(keyedPart("t", "k", "secret", nil))
		require.NoError(t, err)
		for _, n := range d.up() {
			d.setFree(n, diskReserve/3)
		}
		time.Sleep(5 * time.Second)
		for _, n := range d.up() {
			require.NoError(t, n.r.SpendLastRecords())
		}
		d.requireRefused(d.up()...)

		leader := d.leader()
		_, err = leader.r.SubmitTombstone(ctx, "t", 0, []byte("k"))
		require.ErrorAs(t, err, new(*replica.DiskLowError))
		purge, err := leader.r.Erase(ctx, "t", manifest.Erase{Ranges: []manifest.Range{{To: 1}}})
		require.NoError(t, err)
		time.Sleep(20 * time.Second)
		left, err := d.leader().r.Unpurged(ctx, purge)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}
