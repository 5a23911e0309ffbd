package devcluster_test

import (
	"bufio"
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestThePageOfTheProxyShowsCursorsAndQueues(t *testing.T) {
	t.Parallel()
	c, ctx := start(t, devcluster.Options{Nodes: 1}), testutil.Context(t, timeout)
	leader(t, c)
	produce(t, proxyClient(t, c), 3)
	topics := logv1.NewTopicsClient(clustertest.Dial(t, c).Conn())
	_, err := topics.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: "default", Cursor: "billing", Offset: 1})
	require.NoError(t, err)
	_, err = topics.Receive(ctx, &logv1.ReceiveRequest{Topic: "default", Queue: "mail"})
	require.NoError(t, err)

	resp, err := testutil.Open(ctx, http.DefaultClient, "http://"+c.ProxyAdmin()+"/api/events?page=1")
	require.NoError(t, err)
	defer resp.Body.Close()
	cursor := regexp.MustCompile(`"default cursor billing"[^\]]*"2"`)
	queue := regexp.MustCompile(`"default queue mail"[^\]]*"3"[^\]]*"1"`)
	for lines := bufio.NewScanner(resp.Body); !cursor.Match(lines.Bytes()) || !queue.Match(lines.Bytes()); {
		require.True(t, lines.Scan(), "the page never showed both the cursor and the queue")
	}
}
