package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/rpc/pages"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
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
