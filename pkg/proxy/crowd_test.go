package proxy_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Many clients connect at the same moment, and each succeeds at its first attempt.
func TestManySimultaneousHandshakesSucceed(t *testing.T) {
	suite.Join(t, "heavy")
	const size = 400
	ca := tlstest.NewCA(t, cluster)
	c := conf(t, ca, startNode(t, ca))
	f := ca.Files(t, tlsconf.RoleProxy, "px")
	c.Listener.TLS = tlsBlock(f)
	r := run(t, c)
	r.awaitReady(t)
	ctx := testutil.Context(t, 4*bound)
	creds := credentials.NewTLS(ca.Source(t, tlsconf.RoleClient, "many").Client(tlsconf.ALPNgRPC, tlsconf.RoleProxy, "px"))
	var crowd sync.WaitGroup
	for range size {
		cc := testutil.Dial(t, r.Addr(), creds)
		crowd.Go(func() { assert.NoError(t, echo(ctx, cc)) })
	}
	crowd.Wait()
	require.Zero(t, r.gauge(t, "logproxy_handshakes_failed_total"))
}
