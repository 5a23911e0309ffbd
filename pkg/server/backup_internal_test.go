package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

func TestBackupLeavesOutConsumersOfTopicsThatChangedMeanwhile(t *testing.T) {
	topic := func(name string, id uint64) catalog.Topic {
		return catalog.Topic{Topic: machine.Topic{Name: name, ID: id}}
	}
	consumer := func(topic string, queue bool) *machine.Consumer {
		return &machine.Consumer{Progress: entry.Progress{Consumer: record.Consumer{Topic: topic, Name: "c", Queue: queue}}}
	}
	plan, kept := new(nodev1.BackupPlan), consumer("stays", false)
	planConsumers(plan, "",
		[]catalog.Topic{topic("back", 2), topic("gone", 3), topic("stays", 4), topic("stays.dead", 5)},
		[]*machine.Consumer{consumer("back", false), consumer("gone", false), consumer("new", false), kept, consumer("stays", true)},
		[]catalog.Topic{topic("back", 6), topic("new", 8), topic("stays", 4)})
	require.Equal(t, [][]byte{kept.Append(nil)}, plan.GetConsumers())
}
