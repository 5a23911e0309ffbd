package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestOnlyASourceInFormat4ReplacesSettledLetters(t *testing.T) {
	target := jobs.New(0)
	target.Settle(5)
	queue := &machine.Consumer{Jobs: jobs.New(0)}
	for format, wantsPages := range map[int]bool{entry.FormatTables: false, entry.FormatExtended: true} {
		d, err := call.OnePage("logd mirror", maxDescriptionBytes, func(out *descriptionWriter) error {
			w := newConsumerWriter(out, &nodev1.DescribeRequest{Format: entry.FormatExtended}, &snapshot{Format: format})
			w.held[queue.Consumer] = &heldQueue{sums: target.SettledSums()}
			w.writeChanges(queue, entry.CopiedConsumer{})
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, wantsPages, len(d.GetTopics()) > 0, format)
	}
}
