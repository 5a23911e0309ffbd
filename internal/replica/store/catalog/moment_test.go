package catalog_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAMomentWaitsForTheConsumersOfItsRecords(t *testing.T) {
	n, name := open(t), record.Consumer{Topic: "a", Name: "c"}
	n.apply(enable)
	n.stage(write(1, "a"), entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Rewind, Progress: entry.Progress{Consumer: name, Next: 1}}))()
	n.Wake()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, err := n.Snapshot(canceled)
	require.ErrorIs(t, err, context.Canceled)

	go n.Consumers.Show(n.m, map[record.Consumer]struct{}{name: {}})
	topics, consumers, err := n.Snapshot(t.Context())
	require.NoError(t, err)
	require.Equal(t, []record.Offset{1, 1}, []record.Offset{topics[0].Next, consumers[0].Next})
}
