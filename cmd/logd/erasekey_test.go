package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func awaitNoFileWith(t *testing.T, c *devcluster.Cluster, text string) {
	t.Helper()
	testutil.Eventually(t, time.Minute, func() error {
		if paths := filesWith(t, c, text); paths != nil {
			return fmt.Errorf("%q is in %v", text, paths)
		}
		return nil
	})
}

func TestAnErasedKeyLeavesEveryDisk(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Configure = 3, ownPorts(t) })
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	user.ok("topic create -keys history t")
	user.ok("topic create -keys newest n")
	user.ok("produce -topic t -key-separator : secret-key:secret-value other:kept")
	q := clustertest.Dial(t, c).Topic("t").Queue("q")
	giveUpJobs(t, q, 2)
	user.ok("key delete -topic t secret-key")
	user.ok("topic compact t") // the letter has lost its original
	user.ok("key put -topic t secret-key secret-value")
	giveUpJobs(t, q, 1)
	appendRedriven(t, clustertest.Dial(t, c), "t", 1)
	user.pipe(0, strings.Repeat("secret-value\n", 1001), "produce -topic n -record-key secret-key")
	require.NotEmpty(t, filesWith(t, c, "secret-value"))

	require.Contains(t, user.ok("erase -topic n -key secret-key"), "A tombstone in topic n holds the key itself for at least 1d")
	require.NotContains(t, user.ok("consume -topic n"), "secret-value")
	require.Contains(t, user.ok("erase -topic t -key secret-key -wait"), "2 records of topic t.dead")
	user.exitsWith(4, "key get -topic t secret-key")
	require.Empty(t, filesWith(t, c, "secret-value"))
	require.NotEmpty(t, filesWith(t, c, "secret-key"))

	user.ok("topic set -tombstone-age 1s t")
	user.ok("topic set -tombstone-age 1s n")
	awaitNoFileWith(t, c, "secret-key")
	require.NotContains(t, user.ok("erase -topic t -key secret-key"), "tombstone")
	require.Empty(t, filesWith(t, c, "secret-key"), "a rerun must not store the key again")
	require.Equal(t, "kept\n", user.ok("key get -topic t other"))

	require.Regexp(t, `(?s)1 record of topic t.dead.*keep their keys`, user.ok("erase -topic t -offset 0-3"), "it begins and ends in holes")
	user.exitsWith(4, "key get -topic t other")
	user.ok("key put -topic t -if-absent other new")
	user.ok("erase -topic t -all -wait")
	require.Empty(t, user.ok("consume -topic t"))
}

func TestErasingAKeyInMirroredAndSealedTopics(t *testing.T) {
	source, user, admin := oneNode(t)
	target, m, file := openMirrorOf(t, source)
	copies := adminShell(t, target, target.Nodes()[0])
	user.ok("topic create -keys history t")
	user.ok("produce -topic t -key-separator : secret-key:secret-a b:secret-b c:secret-c")
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { _ = m.Follow(ctx) })
	copies.waitOutput("key get -topic t c", "secret-c")

	require.Regexp(t, `keep the key.*is a mirror's copy`, copies.exitsWith(1, "erase -topic t -record-key b").stderr)
	admin.ok("erase -topic t -record-key secret-key -wait -mirror", file)
	copies.exitsWith(4, "key get -topic t secret-key")
	require.Empty(t, append(filesWith(t, target, "secret-a"), filesWith(t, target, "secret-b")...))
	user.ok("topic set -tombstone-age 1s t")
	awaitNoFileWith(t, target, "secret-key")

	admin.ok("mirror promote -config", file)
	require.Regexp(t, `(?s)keep the key.*is sealed.*is promoted`, admin.exitsWith(1, "erase -topic t -record-key c -wait -mirror", file).stderr)
	require.Empty(t, filesWith(t, source, "secret-c"))
	copies.ok("erase -topic t -record-key b")
	copies.exitsWith(4, "key get -topic t b")
}

func TestErasingAKeyNeedsManageButNotProduce(t *testing.T) {
	c, user, admin := oneNode(t)
	user.ok("topic create -keys history t")
	user.ok("produce -topic t -key-separator : proxy1:a admin:b")
	producer := shell{t, []string{"LOGD_ADDR=" + startTokenProxy(t, c, false), "LOGD_TOKEN=user"}}
	require.Contains(t, producer.exitsWith(1, "erase -topic t -record-key admin").stderr, "permission manage")
	user.ok("key get -topic t admin")
	file := c.Nodes()[0].Config().ACL.Policy
	policy, err := os.ReadFile(file)
	require.NoError(t, err)
	testutil.ReplaceFile(t, file, strings.ReplaceAll(string(policy), "*, produce", "other, produce"))
	for key, s := range map[string]shell{"proxy1": user, "admin": admin} {
		waitMatch(t, "produce", func() string { return logdIn(t, s.environ, "", "key", "delete", "-topic", "t", "probe").stderr })
		s.ok("erase -topic t -record-key", key)
		s.exitsWith(4, "key get -topic t", key)
	}
}
