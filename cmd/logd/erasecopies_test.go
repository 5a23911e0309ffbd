package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestEveryProtocolErasesDeadLettersThatItsCallerCannotSee(t *testing.T) {
	c, user, admin := oneNode(t)
	api := clustertest.Dial(t, c)
	q := api.Topic("orders").Queue("q")
	user.ok("produce -topic orders -key-separator : ann:a bob:b cy:c di:d ed:e")
	giveUpJobs(t, q, 5)
	appendRedriven(t, api, "orders", 5)
	admin.ok("queue delete -topic orders q")

	file := c.Nodes()[0].Config().ACL.Policy
	policy, err := os.ReadFile(file)
	require.NoError(t, err)
	testutil.ReplaceFile(t, file, strings.ReplaceAll(string(policy), "p, client, *,", "p, client, orders,")+"p, client, orders, manage\n")
	proxy := startTokenProxy(t, c, false)
	shop := shell{t, []string{"LOGD_ADDR=" + proxy, "LOGD_TOKEN=user"}}
	testutil.Eventually(t, time.Minute, func() error {
		if strings.Contains(shop.ok("topic list"), "orders.dead") {
			return errors.New("the old policy is still in force")
		}
		return nil
	})
	post := func(query string, status int) string {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+proxy+"/v1/topics/orders/erase?"+query, nil)
		require.NoError(t, err)
		req.Header.Set("Authorization", "Bearer user")
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, status, resp.StatusCode, "%s", body)
		return string(body)
	}

	require.Contains(t, shop.exitsWith(1, "erase -topic orders -all").stderr, "orders.dead", "a trim needs the permission")
	shop.ok("erase -topic orders -record-key ann")
	require.Contains(t, post("key=bob", http.StatusOK), `"count":3`)
	require.Contains(t, post("offsets=2", http.StatusOK), `"count":3`)
	_, err = logv1.NewTopicsClient(api.Conn()).Erase(t.Context(), &logv1.EraseRequest{Topic: "orders", Ranges: []*logv1.OffsetRange{{First: 8, Next: 9}}})
	require.NoError(t, err)
	require.Equal(t, "\n\n\n\ne\n\n\n\n\ne\n", admin.ok("consume -topic orders"))
	require.Equal(t, "\n\n\n\ne\n", admin.ok("consume -topic orders.dead"))

	admin.ok("topic delete orders")
	admin.ok("erase -topic orders -all")
	require.Empty(t, admin.ok("consume -topic orders.dead"))
}

func TestEraseFindsLettersBehindADeletedTopic(t *testing.T) {
	c, user, admin := oneNode(t)
	api := clustertest.Dial(t, c)
	user.ok("produce -topic t -key-separator : ann:a bob:b cy:c")
	giveUpJobs(t, api.Topic("t").Queue("q"), 3)
	giveUpJobs(t, api.Topic("t.dead").Queue("q"), 3)
	admin.ok("queue delete -topic t q")
	admin.ok("topic delete t.dead")
	admin.ok("erase -topic t -record-key ann")
	admin.ok("erase -topic t -offset 1")
	require.Equal(t, "\n\nc\n", admin.ok("consume -topic t.dead.dead"))
	admin.ok("erase -topic t -all")
	require.Empty(t, admin.ok("consume -topic t.dead.dead"))
}

func TestEraseTakesNoLetterOfAnEarlierTopic(t *testing.T) {
	c, user, admin := oneNode(t)
	api, ctx := clustertest.Dial(t, c), t.Context()
	requireLetters := func(want string) {
		t.Helper()
		require.Equal(t, want, strings.Join(strings.Fields(admin.ok("consume -topic t.dead")), " "))
	}
	user.ok("produce -topic t old0 old1 old2 old3")
	giveUpJobs(t, api.Topic("t").Queue("q"), 4)
	admin.ok("topic trim -before latest t")
	admin.ok("erase -topic t -offset 3")
	requireLetters("old0 old1 old2")

	admin.ok("topic delete t")
	admin.ok("topic create t")
	user.ok("produce -topic t new0 new1")
	giveUpJobs(t, api.Topic("t").Queue("q"), 2)
	for range 2 { // the placeholder's position tells the letters apart
		admin.ok("erase -topic t -offset 0")
		requireLetters("old0 old1 old2 new1")
	}

	admin.ok("topic trim -before latest t")
	user.ok("produce -topic t new2")
	giveUpJobs(t, api.Topic("t").Queue("q"), 1)
	require.Contains(t, admin.exitsWith(1, "erase -topic t -offset 1").stderr, "logd erase -topic t.dead -offset 1,5")
	requireLetters("old0 old1 old2 new1 new2")
	admin.ok("topic trim -before latest t")
	_, err := api.Topic("t").Erase(ctx, 2)
	require.ErrorContains(t, err, "-topic t.dead -offset 2,6")
	_, err = logv1.NewTopicsClient(api.Conn()).Erase(ctx, &logv1.EraseRequest{Topic: "t", Ranges: []*logv1.OffsetRange{{First: 2, Next: 3}}})
	require.ErrorContains(t, err, "-topic t.dead -offset 2,6")
	requireLetters("old0 old1 old2 new1 new2")
}

func TestEraseNamesAMirrorsCopiesOfDeletedTopics(t *testing.T) {
	source, user, admin := oneNode(t)
	target, m, file := openMirrorOf(t, source)
	copies := adminShell(t, target, target.Nodes()[0])
	user.ok("produce -topic t older")
	giveUpJobs(t, clustertest.Dial(t, source).Topic("t").Queue("q"), 1)
	admin.ok("topic delete t")
	admin.ok("topic create t")
	admin.ok("topic create empty")
	topics := []string{"deleted", "recreated", "t"}
	for _, topic := range topics {
		user.ok("produce secret-value -topic", topic)
	}
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { _ = m.Follow(ctx) })
	for _, topic := range topics {
		waitMatch(t, "secret", func() string { return logdIn(t, copies.environ, "", "consume", "-topic", topic).stdout })
	}
	for range 2 {
		admin.ok("erase -topic t -offset 0 -mirror", file)
	}
	require.Equal(t, "older\n", copies.ok("consume -topic t.dead"), "it is the letter of an earlier topic")

	for _, line := range []string{"delete empty", "delete deleted", "delete recreated", "create recreated"} {
		admin.ok("topic " + line)
	}
	got := admin.exitsWith(1, "erase -wait -mirror", file)
	require.Contains(t, got.stderr, "the source has deleted: deleted, recreated.")
	require.Contains(t, got.stdout, "copies of deleted topics: deleted, recreated\n")
	require.Empty(t, filesWith(t, source, "secret-"), "the rest is done")
	require.Equal(t, "secret-value\n", copies.ok("consume -topic deleted"))

	copies.ok("erase -topic deleted -all")
	copies.ok("topic delete recreated")
	admin.ok("erase -wait -mirror", file)
	require.Empty(t, filesWith(t, target, "secret-"))
}

func TestEraseWaitsForARunningBackup(t *testing.T) {
	c, user, admin := oneNode(t)
	api, ctx := clustertest.Dial(t, c), t.Context()
	user.ok("topic create -keys newest t")
	user.ok("produce -topic t -key-separator : ann:secret-value bob:first-value")
	var isErased bool
	// The backup has its plan, and has read no record, when it opens its second stream.
	eraseBeforeFetch := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if strings.Contains(method, "FetchBackup") && !isErased {
			isErased = true
			user.ok("produce -topic t -record-key bob second-value")
			admin.ok("erase -topic t -record-key ann")
			waitMatch(t, `waits up to two hours for the backup that \S+ began at 2`, func() string {
				return admin.exitsWith(1, "erase -wait -wait-timeout 1s").stderr
			})
			started, err := (&erase.Cluster{Conn: api.Conn(), Timeout: time.Minute}).Purge(ctx)
			require.NoError(t, err)
			state, err := logv1.NewTopicsClient(api.Conn()).GetErasure(ctx, &logv1.GetErasureRequest{ErasureId: started.GetErasureId()})
			require.NoError(t, err)
			require.True(t, state.GetPending()[0].GetAwaitsBackup())
		}
		return open(ctx, desc, conn, method, opts...)
	}
	hooked, err := client.Dial(c.Proxy(), nil, grpc.WithChainStreamInterceptor(eraseBeforeFetch))
	require.NoError(t, err)
	defer hooked.Close()
	var saved bytes.Buffer
	_, err = backup.Write(ctx, hooked, &saved, backup.Options{To: math.MaxUint64, Timeout: 5 * time.Minute, Progress: func(uint64) {}})
	require.NoError(t, err)
	require.Contains(t, saved.String(), "first-value", "the erasure's compaction has removed it meanwhile")
	require.NotContains(t, saved.String(), "secret-")
	file := filepath.Join(t.TempDir(), "backup")
	require.NoError(t, os.WriteFile(file, saved.Bytes(), 0o600))
	user.ok("inspect verify", file)
	admin.ok("erase -wait")
	require.Empty(t, filesWith(t, c, "secret-"))
}

func TestAFailedBackupDelaysNoErasure(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("produce -topic t secret-value")
	for _, s := range []shell{user, admin} {
		require.Contains(t, s.exitsWith(1, "backup -topic t -from 9 -o -").stderr, "was asked for")
	}
	admin.ok("erase -topic t -all -wait -wait-timeout 2m")
}
