package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestOlderProgramsGetAQueueWithoutItsSettledLetters(t *testing.T) {
	for version := range uint32(export.MaxVersion + 1) {
		name := record.Consumer{Topic: "t", Name: "q", Queue: true}
		queue := &machine.Consumer{Progress: entry.Progress{Consumer: name, QueueConfig: record.DefaultQueueConfig()}, Jobs: jobs.New(0)}
		items := func() [][]byte {
			plan := new(nodev1.BackupPlan)
			require.NoError(t, planConsumer(pages.NewWriter(plan, 0, nil), queue, version))
			return plan.GetConsumers()
		}
		without := items()
		queue.Jobs.Settle(7)
		if version < export.VersionExtended {
			require.Equal(t, without, items())
		} else {
			require.Len(t, items(), len(without)+1)
		}
	}
}
