package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestErasingAndCompactingKeepTheLagInEveryPartition(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Configure = 1, ownPorts(t) })
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	user.ok("topic create -keys newest -partitions 2 -compaction-lag 7d rates")
	for _, partition := range []string{"rates:0", "rates:1"} {
		user.ok("key put -topic " + partition + " secret-key secret-value")
		user.ok("key put -topic " + partition + " bob version version version")
	}
	user.ok("key delete -topic rates bob") // it copies its tombstone to the other partition
	versions := func() int { return strings.Count(user.ok("consume -topic rates"), "version") }

	require.Contains(t, user.ok("erase -topic rates -record-key secret-key -wait"), "for its compaction lag of 7d")
	require.Empty(t, filesWith(t, c, "secret-value"))
	require.Equal(t, 6, versions())

	require.Contains(t, user.exitsWith(0, "topic compact rates").stderr, "the compaction lag of 7d spares")
	require.Equal(t, 6, versions())

	user.ok("erase -topic rates:1 -offset 1 -wait")
	require.Equal(t, 5, versions())

	user.ok("topic set -compaction-lag 0 -tombstone-age 1s rates") // as the erasure advises
	require.NotContains(t, user.exitsWith(0, "topic compact rates").stderr, "spares")
	require.Zero(t, versions())
	awaitNoFileWith(t, c, "secret-key")
}
