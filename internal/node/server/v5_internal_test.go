package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
)

func TestOnePageIsCompleteOrRefused(t *testing.T) {
	for rows := range 20 {
		d, err := onePage(100, func(w *pages.Writer[nodev1.Description]) error {
			for range rows {
				page := w.Page(8)
				page.Addresses = append(page.Addresses, "node1:80")
			}
			return nil
		})
		if rows > 10 {
			require.ErrorContains(t, err, "use a logd of the nodes' version")
			continue
		}
		require.NoError(t, err)
		require.Len(t, d.GetAddresses(), rows)
	}
}
