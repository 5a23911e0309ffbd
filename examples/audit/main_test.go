package main

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestOnePersonLeavesTheDisksAndTheOthersStay(t *testing.T) {
	var yearsAgo atomic.Int64
	yearsAgo.Store(8)
	now := func() time.Time { return time.Now().AddDate(-int(yearsAgo.Load()), 0, 0) }
	cluster := clustertest.Start(t, func(o *devcluster.Options) {
		o.Clocks = map[string]func() time.Time{"node1": now, "node2": now, "node3": now}
		o.Configure = func(n *config.Node) { n.Retain.Age = 24 * time.Hour }
	})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	audit := func(args ...string) string {
		var out strings.Builder
		require.NoError(t, run(ctx, cluster.Proxy(), args, &out), args)
		return out.String()
	}

	audit("setup")
	audit("setup")
	audit("record", "customer-8", "signed up")
	digests := t.TempDir()
	heads := audit("digest", digests)
	yearsAgo.Store(6)
	audit("record", "customer-7", "signed up as ann@example.org")
	audit("record", "customer-8", "is now bob@example.org")
	yearsAgo.Store(0)
	audit("traffic", "30000")
	s := newShop(clustertest.Dial(t, cluster))
	require.Eventually(t, func() bool {
		clicks, _ := s.clicks.Describe(ctx)
		trail, _ := s.trail.Describe(ctx)
		return clicks.GetLowest() > 0 && trail.GetLowest() > 0
	}, 2*time.Minute, 20*time.Millisecond, "retention")

	require.Equal(t, "erased from every disk: 1\n", audit("erase", "visitor-1")) // this packs the older records
	audit("record", "customer-7", "confirmed ann@example.org")
	require.Regexp(t, `^1 \S+ "signed up as ann@example.org" by ".+"\n304 \S+ "confirmed ann@example.org" by ".+"\n$`, audit("find", "customer-7"))
	require.Len(t, nodesWith(t, cluster, "ann@example.org"), 3)
	heads += "," + audit("digest", digests)

	require.Equal(t, "erased from every disk: 2\n", audit("erase", "customer-7"))
	require.Empty(t, nodesWith(t, cluster, "ann@example.org"))
	require.Empty(t, audit("find", "customer-7"))
	require.Regexp(t, `^2 \S+ "is now bob@example.org" by ".+"\n$`, audit("find", "customer-8"), "six years stay, and eight do not")

	require.ErrorContains(t, run(ctx, cluster.Proxy(), []string{"verify", digests, heads, "4"}, io.Discard), "removed: 1,304")
	require.Equal(t, "301 intact, 3 erased, 1 expired\n", audit("verify", digests, heads, "1", "4", "304"))
}

func TestTheTrailLastsSevenCalendarYearsFromAnyDay(t *testing.T) {
	for day := range 4 * 366 {
		appended := time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC)
		require.GreaterOrEqual(t, sevenYears, appended.AddDate(7, 0, 0).Sub(appended))
	}
}

// nodesWith returns the nodes that have the text in any file.
func nodesWith(t *testing.T, c *devcluster.Cluster, text string) map[string]string {
	decoder, err := zstd.NewReader(nil)
	require.NoError(t, err)
	defer decoder.Close()
	found := map[string]string{}
	for _, n := range c.Nodes() {
		require.NoError(t, filepath.WalkDir(n.Config().DataDir, func(path string, _ fs.DirEntry, err error) error {
			data, _ := os.ReadFile(path) // it may be a directory, or gone
			if strings.HasSuffix(path, ".pack") {
				data, err = decoder.DecodeAll(data, nil)
			}
			if bytes.Contains(data, []byte(text)) {
				found[n.Name] = path
			}
			return err
		}))
	}
	return found
}
