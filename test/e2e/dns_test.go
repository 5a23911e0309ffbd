package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/proxy"
)

// A proxy that knows only a DNS name waits for the name, and finds the cluster through one of its addresses. It
// keeps serving while the name is gone. It follows when all nodes move at once, which only the name reveals.
// The proxy runs in this process, so that it uses the test's DNS server.
func TestNodesAreFoundByName(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	testutil.NeedLoopback(t, "127.0.0.2")
	const name = "logd.test."
	server := dnstest.New(t)
	w := prepare(t, nil)
	w.boot(w.Nodes...)
	for _, n := range w.Nodes {
		require.NoError(t, w.NodeReady(w.ctx, n))
	}
	conf, err := config.LoadProxy(config.From{Paths: []string{w.proxy.Config}})
	require.NoError(t, err)
	conf.Discovery = []config.Discovery{{Kind: "dns", Name: name, Port: 8400, Interval: 1e9}}
	conf.Gossip = config.Gossip{}
	require.NoError(t, conf.Validate())
	p, err := proxy.Open(conf, proxy.Deps{Nameserver: server.Dial})
	require.NoError(t, err)
	ctx, stop := context.WithCancel(w.ctx)
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() {
		stop()
		require.NoError(t, <-ended)
		require.NoError(t, p.Close())
	}()
	conn, err := grpc.NewClient(p.Addr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	awaitServing := func(what string) {
		t.Helper()
		w.until("the proxy serves "+what, func() error {
			_, err := produce(w.ctx, conn, what)
			return err
		})
	}

	w.until("the proxy looks up the name", func() error {
		if server.Asked() == 0 {
			return errors.New("the nameserver has received no query")
		}
		return nil
	})
	server.Set(name, hostOf(t, w.Nodes[2].RPC))
	awaitServing("by one address")
	server.Set(name)
	w.kill(w.leader())
	_, err = produce(w.ctx, conn, "without a name and a leader")
	require.NoError(t, err, "the proxy hides the failover from the client")
	for _, n := range w.Nodes {
		if n.IsRunning() {
			require.NoError(t, n.Stop(w.ctx))
		}
	}
	var addrs []string
	for i, n := range w.Nodes {
		oldAddr := n.Gossip
		w.changeAddress(n, w.Host(51+i))
		addrs = append(addrs, w.Host(51+i))
		for _, other := range w.Nodes {
			replaceInFile(t, other.Config, fmt.Sprintf("%q", oldAddr), fmt.Sprintf("%q", n.Gossip))
		}
	}
	w.boot(w.Nodes...)
	w.awaitCluster(w.Nodes...)
	server.Set(name, addrs...)
	awaitServing("elsewhere")
}
