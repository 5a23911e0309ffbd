package catalog_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

var enablePartitions = entry.SetFormat(entry.FormatExtended, entry.Limits{Max: 1 << 20, Cursors: 1 << 20, Queues: 1 << 20, Jobs: 1 << 20})

func configure(name string, c record.TopicConfig) []byte {
	return entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: c.NonZero()})
}

func changeQueue(op entry.ConsumerOp, topic string, isWhole bool) []byte {
	c := entry.ConsumerChange{Op: op, IsWhole: isWhole}
	c.Consumer = record.Consumer{Topic: topic, Name: "mail", Queue: true}
	c.QueueConfig = record.DefaultQueueConfig()
	return entry.ChangeConsumer(c)
}

func (n *node) requireStateOfMachine() {
	n.t.Helper()
	list, err := n.List()
	require.NoError(n.t, err)
	var topics []machine.Topic
	var counted int32
	for _, t := range list {
		topics = append(topics, t.Topic)
		_, queues := n.Consumers.Count(t.Name)
		counted += queues
	}
	require.ElementsMatch(n.t, slices.Collect(n.m.Topics()), topics)
	queues := slices.Collect(n.m.Consumers())
	require.ElementsMatch(n.t, queues, n.Consumers.List())
	require.Len(n.t, queues, int(counted))
}

func TestDeadLettersOutlastATopicThatGrowsAndEndsInOneStep(t *testing.T) {
	n := open(t)
	n.apply(enable, enableTables, enablePartitions, change(entry.Create, "a"), changeQueue(entry.Ensure, "a", true))
	n.apply(configure("a", record.TopicConfig{Partitions: 3}), change(entry.Delete, "a"))
	require.Equal(t, 3, n.Partitions("a.dead"))
	n.requireStateOfMachine()
}

func randomChange(r *rand.Rand) []byte {
	base := []string{"a", "a", "a.dead", "a.dead.dead"}[r.IntN(4)]
	row := record.RowName(base, r.IntN(3))
	changes := [][]byte{
		change(entry.Create, base),
		change(entry.Delete, base),
		configure("a", record.TopicConfig{Partitions: 2 + r.Uint32N(4)}),
		configure(base, record.TopicConfig{RetainAge: time.Duration(1+r.IntN(9)) * time.Hour}),
		changeQueue(entry.Ensure, base, true),
		changeQueue(entry.Ensure, row, false),
		changeQueue(entry.Remove, base, true),
		write(1, base),
	}
	return changes[r.IntN(len(changes))]
}

// A node that restarts or lags applies many entries in one step, where the leader has applied each alone.
func TestTheCatalogEqualsTheMachineHoweverEntriesAreGrouped(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		n := open(t)
		n.apply(enable, enableTables, enablePartitions)
		for range 30 {
			entries := make([][]byte, 1+r.IntN(12))
			for i := range entries {
				entries[i] = randomChange(r)
			}
			n.apply(entries...)
			n.requireStateOfMachine()
		}
	}
}
