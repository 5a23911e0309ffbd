package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnImplicitCreationClosesTheGapsOfDeadLettersFromFormat5On(t *testing.T) {
	d := newForPartitions(t)
	d.applyChange(partitionedCreation("orders", 6, 1))
	require.Equal(t, Accepted, d.queueOnRow(entry.Ensure, "orders:3", record.QueueConfig{}))
	aged := record.TopicConfig{RetainAge: time.Hour}
	require.Equal(t, Accepted, d.setAllRows("orders.dead", aged))
	implicit := entry.TopicChange{Op: entry.Create, Name: "orders.dead", IsKafka: true, IsImplicit: true}
	require.Equal(t, Exists, d.applyChange(implicit))
	d.requireRows(aged, "orders.dead", "orders:3.dead")

	d.apply(entry.SetFormat(entry.Format5, highLimits))
	for range 2 {
		require.Equal(t, Accepted, d.applyChange(implicit))
		d.requireRows(aged, "orders.dead", "orders:1.dead", "orders:2.dead", "orders:3.dead")
	}
	implicit.IsImplicit = false
	require.Equal(t, Exists, d.applyChange(implicit))
}
