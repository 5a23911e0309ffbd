package proxy_test

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy"
)

// startNodeAndProxy returns a node and a running proxy with the test's registry and logger. tweak changes
// the proxy's configuration.
func startNodeAndProxy(t testing.TB, deps proxy.Deps, tweak ...func(*config.Proxy)) (*node, *runningProxy) {
	t.Helper()
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	c := conf(t, ca, n)
	for _, change := range tweak {
		change(&c)
	}
	r := runWith(t, c, deps)
	r.awaitReady(t)
	return n, r
}

// A caller cannot create new series through methods, request ids, sessions or claimed principals.
func TestCallersCannotCreateSeries(t *testing.T) {
	reg := prometheus.NewRegistry()
	n, r := startNodeAndProxy(t, proxy.Deps{Registry: reg})
	cc := testutil.Dial(t, r.Addr(), nil)
	ctx := testutil.Context(t, 20*bound)
	done := make(chan struct{})
	defer func() { <-done }()
	defer close(n.calls)
	go func() { // discards the calls that reach the node
		defer close(done)
		for range n.calls {
			continue
		}
	}()
	before, after := testutil.SeriesAroundFlood(t, reg, func(i int) {
		_ = cc.Invoke(ctx, fmt.Sprintf("/made.Up%d/Method%d", i, i), text(""), text("")) // refused by the node
		md := metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprintf("id-%d", i),
			"logd-session", fmt.Sprintf("session-%d", i), "logd-original-principal", fmt.Sprintf("principal-%d", i))
		if _, err := logv1.NewLogClient(cc).Produce(md, &logv1.ProduceRequest{Record: &logv1.Record{}}); err != nil {
			t.Error(err)
		}
	})
	require.InDelta(t, before, after, 50, "a stall may add series for another status code, but names add none")
	t.Logf("%d series", before)
}

// The number of upstream series is bounded, and those of removed nodes are dropped.
func TestSeriesOfRemovedNodesAreDropped(t *testing.T) {
	for i, n := range proxy.UpstreamSeries(500) {
		require.LessOrEqual(t, n, 66, "after %d nodes", i) // 64 nodes, and the labels "none" and "other"
	}
}

func TestAccessLogNamesTheUpstream(t *testing.T) {
	var out testutil.Log
	n, r := startNodeAndProxy(t, proxy.Deps{Logger: hclog.New(&hclog.LoggerOptions{Output: &out, Level: hclog.Debug})})
	client := logv1.NewLogClient(testutil.Dial(t, r.Addr(), nil))
	ctx := testutil.Context(t, bound)
	_, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{}})
	require.NoError(t, err)
	require.Regexp(t, regexp.MustCompile(`access: call: method=Produce code=OK took=\S+ principal=px upstream=`+n.id), out.String())
	tail, cancel := context.WithCancel(ctx)
	s, err := client.ConsumeStream(tail, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = s.Recv()
	require.NoError(t, err)
	cancel()
	ends := regexp.MustCompile(`access: call: method=ConsumeStream code=Canceled took=\S+ principal=px upstream=` + n.id)
	require.Eventually(t, func() bool { return ends.MatchString(out.String()) }, bound, 5*time.Millisecond, "a stream is logged when it ends")
	_, err = client.GetServers(ctx, &logv1.GetServersRequest{})
	require.NoError(t, err)
	require.Regexp(t, `method=GetServers code=OK took=\S+ principal=px\n`, out.String(), "no node served the call")
	code, body := get(t, r.AdminAddr(), "/metrics")
	require.Equal(t, 200, code)
	require.Contains(t, body, `logproxy_requests_total{code="OK",method="Produce",upstream="`+n.id+`"} 1`)
	require.Contains(t, body, `logproxy_requests_total{code="Canceled",method="ConsumeStream",upstream="`+n.id+`"} 1`)
	require.Contains(t, body, `logproxy_request_duration_seconds_count{code="OK",method="GetServers",upstream="none"} 1`)
}
