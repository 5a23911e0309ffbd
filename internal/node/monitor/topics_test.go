package monitor

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
)

func TestAWarningBeginsAt80PercentAndEndsBelow75(t *testing.T) {
	m := &TopicMeter{Logger: hclog.NewNullLogger()}
	var warnings []int
	for _, n := range []int{0, 79, 80, 120, 75, 74, 79} {
		quotas := catalog.Quotas{{Used: uint32(n), Max: 100}, {Kind: catalog.Cursors, Max: 999, ByLargest: uint32(n), MaxPerPrincipal: 100}}
		m.observe(&topicUsage{quotas: quotas})
		warnings = append(warnings, len(m.currentWarnings()))
	}
	require.Equal(t, []int{0, 0, 2, 2, 2, 0, 0}, warnings)
}
