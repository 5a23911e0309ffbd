package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/server/internal/call"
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
