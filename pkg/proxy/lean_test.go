package proxy

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestTheLeanSetHasTheSeriesOfTheAlerts(t *testing.T) {
	t.Parallel()
	rules := testutil.ReadFile(t, filepath.Join("..", "..", "deploy", "prometheus", "rules.yaml"))
	// The names of recording rules, such as job:logproxy_request_errors:ratio_rate5m, are not the proxy's.
	matches := regexp.MustCompile(`[^:\w](logproxy_\w+)`).FindAllStringSubmatch(rules, -1)
	require.NotEmpty(t, matches)
	for _, match := range matches {
		require.True(t, isLean(match[1]), "add %s to leanPrefixes", match[1])
	}
}
