package monitor

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/replica/catalog"
)

func TestAWarningBeginsAt80PercentAndEndsBelow75(t *testing.T) {
	m := &TopicMeter{Logger: hclog.NewNullLogger()}
	var warnings []int
	for _, n := range []int{0, 79, 80, 120, 75, 74, 79} {
		m.observe(&topicUsage{Usage: catalog.Usage{Topics: n, MaxTopics: 100, StateBytes: n, MaxStateBytes: 100}, pinned: uint64(n), capacity: 100})
		warnings = append(warnings, len(m.currentWarnings()))
	}
	require.Equal(t, []int{0, 0, 3, 3, 3, 0, 0}, warnings)
}
