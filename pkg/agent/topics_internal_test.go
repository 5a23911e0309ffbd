package agent

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/replica/catalog"
)

func TestAWarningBeginsAt80PercentAndEndsBelow75(t *testing.T) {
	a := &Agent{logger: hclog.NewNullLogger()}
	a.usage.Store(&topicUsage{})
	var warnings []int
	for _, n := range []int{0, 79, 80, 120, 75, 74, 79} {
		a.observeTopics(&topicUsage{Usage: catalog.Usage{Topics: n, MaxTopics: 100, StateBytes: n, MaxStateBytes: 100}, pinned: uint64(n), room: 100})
		warnings = append(warnings, len(a.usage.Load().warnings))
	}
	require.Equal(t, []int{0, 0, 3, 3, 3, 0, 0}, warnings)
}
