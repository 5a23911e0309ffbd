package call

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
)

func TestOnePageIsCompleteOrRefused(t *testing.T) {
	for rows := range 20 {
		plan, err := OnePage("logd backup", 100, func(w *pages.Writer[nodev1.BackupPlan]) error {
			for range rows {
				page := w.Page(8)
				page.Consumers = append(page.Consumers, make([]byte, 8))
			}
			return nil
		})
		if rows > 10 {
			require.ErrorContains(t, err, "use a logd of the nodes' version")
			continue
		}
		require.NoError(t, err)
		require.Len(t, plan.GetConsumers(), rows)
	}
}
