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
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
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
	_, err := q.Redrive(t.Context(), 1)
	require.NoError(t, err)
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
	require.Contains(t, user.runOnTerminal(0, "key get -topic t other", ""), "(erased)")
	user.ok("erase -topic t -all -wait")
	require.Empty(t, user.ok("consume -topic t"))
}

// hookedConn calls its hook after each Erase, and allows no stream, so no scan.
type hookedConn struct {
	grpc.ClientConnInterface
	afterErase func() error
}

func (c hookedConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if err := c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...); err != nil || method != logv1.Topics_Erase_FullMethodName {
		return err
	}
	return c.afterErase()
}

func (hookedConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, apierr.Invalid{Why: "the search scans"}
}

func TestErasingAKeyAmidWritersAndInterruptions(t *testing.T) {
	c, user, _ := oneNode(t)
	api, ctx := clustertest.Dial(t, c), t.Context()
	// eraseWith acts after the nth call of Erase. The first appends the tombstone.
	eraseWith := func(topic string, n int, act func() error) error {
		user.ok("topic create -keys history", topic)
		user.ok("key put k secret-value -topic", topic)
		giveUpJobs(t, api.Topic(topic).Queue("q"), 1)
		plan, err := (&erase.Cluster{Timeout: time.Minute, Conn: hookedConn{api.Conn(), func() error {
			n--
			if n == 0 {
				return act()
			}
			return nil
		}}}).Find(ctx, erase.Selection{Topic: topic, Key: []byte("k")})
		require.NoError(t, err)
		user.ok("key put k secret-late -topic", topic)
		giveUpJobs(t, api.Topic(topic).Queue("q"), 1)
		_, err = plan.Run(ctx)
		return err
	}
	require.NoError(t, eraseWith("written", 1, func() error { user.ok("key put -topic written -if-absent k new"); return nil }))
	require.Equal(t, "new\n", user.ok("key history -topic written k"))
	require.NoError(t, eraseWith("redriven", 1, func() error {
		sent, err := api.Topic("redriven").Queue("q").Redrive(ctx, 0)
		require.EqualValues(t, 2, sent)
		return err
	}))
	user.exitsWith(4, "key get -topic redriven k")
	for n := 1; n <= 4; n++ {
		topic := fmt.Sprint("interrupted", n)
		require.Error(t, eraseWith(topic, n, func() error { return apierr.TopicExists{} }))
		user.exitsWith(4, "key get k -topic", topic)
		if n == 1 {
			compaction, err := api.Topic(topic).Compact(ctx)
			require.NoError(t, err)
			require.NoError(t, api.WaitErased(ctx, compaction.ID))
		}
		_, err := api.Topic(topic).EraseKey(ctx, []byte("k"))
		require.NoError(t, err)
		require.Contains(t, user.ok("topic describe", topic), "[0, 3)", "one tombstone suffices")
	}
	user.ok("erase -wait")
	require.Empty(t, filesWith(t, c, "secret-"))
}

// fullConn refuses tombstones.
type fullConn struct {
	grpc.ClientConnInterface
	refusal error
}

func (c fullConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if r, _ := req.(*logv1.EraseRequest); r.GetDeleteKey() != nil {
		return c.refusal
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, reply, opts...)
}

func TestValuesAreErasedWithoutSpaceForATombstone(t *testing.T) {
	c, user, _ := oneNode(t)
	user.ok("topic create -keys history t")
	for _, refusal := range []apierr.Overloaded{{IsDiskLow: true}, {Limit: "retain_size"}} {
		user.ok("key put -topic t k secret")
		eraser := &erase.Cluster{Conn: fullConn{clustertest.Dial(t, c).Conn(), refusal}, Timeout: time.Minute}
		plan, err := eraser.Find(t.Context(), erase.Selection{Topic: "t", Key: []byte("k")})
		require.NoError(t, err)
		_, err = plan.Run(t.Context())
		require.NoError(t, err)
		require.ErrorIs(t, plan.Check(), refusal)
		require.Equal(t, "\n", user.ok("key get -topic t k"))
		user.ok("erase -topic t -record-key k")
		user.exitsWith(4, "key get -topic t k")
	}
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
