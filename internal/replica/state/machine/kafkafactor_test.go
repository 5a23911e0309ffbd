package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Older nodes drop the line that they do not know, and all nodes of a cluster in format 4 must agree with them.
func TestANativeChangeKeepsTheReplicationFactorFromFormat5On(t *testing.T) {
	const settings = "logd.replication.factor=2\nsegment.ms=1\n"
	for format, want := range map[int]record.KafkaSettings{entry.FormatExtended: "segment.ms=1\n", entry.Format5: settings} {
		d := newForPartitions(t)
		d.apply(entry.SetFormat(format, highLimits))
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "orders", IsKafka: true, KafkaSettings: settings}))
		require.Equal(t, Accepted, d.setAllRows("orders", record.TopicConfig{RetainAge: time.Hour}))
		require.Equal(t, want, d.topics.byName("orders").KafkaSettings)
	}
}
