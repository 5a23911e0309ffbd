package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestBackupLeavesOutAQueueThatAnImportWouldRefuse(t *testing.T) {
	consumer := func(queue bool) *machine.Consumer {
		return &machine.Consumer{Progress: entry.Progress{Consumer: record.Consumer{Topic: "copy", Name: "c", Queue: queue}}}
	}
	plan, kept := new(nodev1.BackupPlan), consumer(false)
	err := planConsumers(pages.NewWriter(plan, 0, nil), nil, []*machine.Consumer{kept, consumer(true)}, []catalog.Topic{{Topic: machine.Topic{Name: "copy"}}})
	require.NoError(t, err)
	require.Equal(t, [][]byte{kept.Append(nil)}, plan.GetConsumers())
}

func TestHoldsAreLimitedAndExpire(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c, x := catalog.New(nil), new(holds)
		count := func() int {
			_, all := c.Holds.List()
			return len(all)
		}
		var all []*hold
		for range maxHolds {
			all = append(all, x.add(c.Holds.Hold(), nil))
		}
		require.Nil(t, x.add(c.Holds.Hold(), nil), "no running backup loses its hold")
		time.Sleep(2 * holdTimeout)
		require.Equal(t, maxHolds, count())

		for _, i := range []int{3, 1, 2} {
			x.leave(all[i], false)
		}
		require.NotNil(t, x.add(c.Holds.Hold(), nil))
		require.True(t, all[3].HasEnded())
		time.Sleep(holdTimeout - time.Second)
		require.Same(t, all[1], x.join(all[1].id))
		time.Sleep(2 * time.Second)
		require.Nil(t, x.join(all[2].id))
		require.Equal(t, maxHolds-1, count())
		x.leave(all[1], true)
		require.Equal(t, maxHolds-2, count())
	})
}
