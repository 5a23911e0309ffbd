package deletions

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestADryRunNamesWhatTheSwitchAffects(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newWorld(t, 1, 1, entry.Format5, map[string]int{})
		effects := func() []string {
			plan, err := nodev1.NewNodeClient(w.cluster.leader().client.Conn()).Upgrade(t.Context(), &nodev1.UpgradeRequest{DryRun: true})
			require.NoError(t, err)
			return plan.GetEffects()
		}
		create := func(name string, c change) *topic {
			w.createTopic(name, c)
			return w.topics[name]
		}
		w.reload(w.byRole(), change{"Retain.Age": time.Hour})
		w.newQueue(create("own", change{"RetainAge": time.Hour}), nil, 1)
		w.newQueue(create("empty", nil), nil, 0)
		require.Empty(t, effects())

		w.newQueue(create("shared", nil), nil, 1)

		forgetful := create("forgetful", change{"RetainAge": time.Hour})
		w.work(forgetful, w.newQueue(forgetful, change{"DeadAge": 10 * time.Second}, 2), giveUp, giveUp)
		w.sleep(14 * time.Second)

		keyed := create("keyed", change{"Keys": record.KeysHistory})
		w.newQueue(keyed, nil, 1)
		w.setQueue(keyed, "two", nil)
		w.deleteKey(keyed, keys[0])

		early := create("early", nil)
		w.add(early, newJob(early, "", 0, time.Minute))

		got := effects()
		require.Len(t, got, 4, "%q", got)
		require.Contains(t, got[0], `topic "early", whose scheduled jobs wait for a queue`)
		require.Contains(t, got[1], `unfinished jobs of queue "one" of topic "shared"`)
		require.Contains(t, got[2], `at offsets 0 to 1 of topic "forgetful.dead"`)
		require.Contains(t, got[3], `Topic "keyed" has several queues`)

		w.upgrade()
		require.Empty(t, effects())
	})
}
