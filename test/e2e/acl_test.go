package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

const (
	// basePolicy has the rules that the nodes, the administrator and the proxies need, whatever the clients may do.
	basePolicy = `p, nodes, *, join
g, node1, nodes
g, node2, nodes
g, node3, nodes
p, admin, *, admin
p, speakers, *, impersonate
g, proxy1, speakers
g, proxy2, speakers
g, proxy3, speakers
g, proxy4, speakers
`
	// aliceAndBobPolicy lets alice produce. Bob and the anonymous clients of proxy1 may only consume.
	aliceAndBobPolicy = basePolicy + "p, alice, *, produce\np, bob, *, consume\np, proxy1, *, consume\n"
)

// aclCluster is a cluster with a policy, which all nodes read from one file.
type aclCluster struct {
	*world
	file    string
	gateway *harness.Proxy // listens with TLS, and its clients present certificates
}

// prepareACLCluster prepares three nodes and a sidecar that is its own principal. It starts nothing.
func prepareACLCluster(t *testing.T, policy string) *aclCluster {
	t.Helper()
	p := &aclCluster{}
	p.world = prepare(t, nil, withLongHeartbeat, func(o *harness.Options) {
		p.file = filepath.Join(o.Dir, "policy.csv")
		o.NodeConfig = fmt.Sprintf("acl {\n  policy = %q\n}\n", p.file)
	})
	p.writePolicy(policy)
	return p
}

// startACLCluster starts three nodes and four proxies: a sidecar that is its own principal, sidecars for alice and
// bob, and a gateway.
func startACLCluster(t *testing.T) *aclCluster {
	t.Helper()
	p := prepareACLCluster(t, aliceAndBobPolicy)
	for _, name := range []string{"alice", "bob", "carol"} {
		require.NoError(t, p.AddCert(tlsconf.RoleClient, name))
	}
	p.gateway = p.addGateway("")
	for _, principal := range []string{"alice", "bob"} {
		_, err := p.AddProxy(fmt.Sprintf("principal = %q\n", principal))
		require.NoError(t, err)
	}
	p.up()
	return p
}

// writePolicy replaces the policy file atomically.
func (p *aclCluster) writePolicy(text string) {
	p.t.Helper()
	testutil.ReplaceFile(p.t, p.file, text)
}

// conns returns a client's connections through the gateway, through a sidecar, and straight to the leader.
func (p *aclCluster) conns(name string, sidecar int) map[string]*grpc.ClientConn {
	p.t.Helper()
	gateway := p.closeOnCleanup(p.DialProxy(name, p.gateway))
	return map[string]*grpc.ClientConn{
		"gateway": gateway, "sidecar": p.naiveTo(p.Proxy[sidecar]),
		"leader": p.dial(name, p.leader()),
	}
}

// produceStreamed and consumeStreamed use streams. produceUnary and consumeUnary make unary calls.
func produceStreamed(ctx context.Context, conn grpc.ClientConnInterface) error {
	s, err := logv1.NewLogClient(conn).ProduceStream(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("s")}}), s.CloseSend()); err != nil {
		_, err = s.Recv()
		return err
	}
	_, err = s.Recv()
	return err
}

func consumeStreamed(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{})
	if err != nil {
		return err
	}
	_, err = s.Recv()
	return err
}

func consumeUnary(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := logv1.NewLogClient(conn).Consume(ctx, &logv1.ConsumeRequest{})
	return err
}

func produceUnary(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := produce(ctx, conn, "u")
	return err
}

var (
	produceCalls = map[string]func(context.Context, grpc.ClientConnInterface) error{"Produce": produceUnary, "ProduceStream": produceStreamed}
	consumeCalls = map[string]func(context.Context, grpc.ClientConnInterface) error{"Consume": consumeUnary, "ConsumeStream": consumeStreamed}
)

// awaitAuditLine waits until some node's log has a line that contains all the given strings.
func (p *aclCluster) awaitAuditLine(parts ...string) {
	p.t.Helper()
	p.until("an audit line with "+strings.Join(parts, " "), func() error {
		for _, n := range p.Nodes {
			text, err := os.ReadFile(n.Log)
			if err != nil {
				return err
			}
			if countLines(string(text), parts...) > 0 {
				return nil
			}
		}
		return errors.New("no such line")
	})
}

// A client has the same permissions at a node, a gateway and a sidecar. A node or a gateway takes the principal from
// the client's certificate, and a sidecar takes it from its own configuration.
func TestAliceProducesAndBobConsumes(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	p := startACLCluster(t)
	alice, bob := p.conns("alice", 2), p.conns("bob", 3)
	for route, conn := range alice {
		for method, do := range produceCalls {
			require.NoError(t, do(p.ctx, conn), "alice: %s by %s", method, route)
		}
		for method, do := range consumeCalls {
			err := do(p.ctx, conn)
			require.Equal(t, codes.PermissionDenied, status.Code(err), "alice: %s by %s: %v", method, route, err)
			require.ErrorContains(t, err, "alice")
			require.ErrorContains(t, err, "may not consume")
		}
	}
	for route, conn := range bob {
		for method, do := range consumeCalls {
			require.NoError(t, do(p.ctx, conn), "bob: %s by %s", method, route)
		}
		for method, do := range produceCalls {
			err := do(p.ctx, conn)
			require.Equal(t, codes.PermissionDenied, status.Code(err), "bob: %s by %s: %v", method, route, err)
			require.ErrorContains(t, err, "bob")
			require.ErrorContains(t, err, "may not produce")
		}
	}
	// If a sidecar names no principal, its clients act as the sidecar itself.
	require.NoError(t, consumeUnary(p.ctx, p.naive()))
	err := produceUnary(p.ctx, p.naive())
	require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	require.ErrorContains(t, err, "proxy1, calling through proxy1, may not produce")
	// Carol has no permissions.
	for route, conn := range p.conns("carol", 0) {
		if route == "sidecar" {
			continue
		}
		require.Equal(t, codes.PermissionDenied, status.Code(produceUnary(p.ctx, conn)), route)
		require.Equal(t, codes.PermissionDenied, status.Code(consumeUnary(p.ctx, conn)), route)
	}
	// She cannot claim another principal: a node refuses the claim, and a proxy does not pass it on.
	asAlice := metadata.AppendToOutgoingContext(p.ctx, "logd-original-principal", "alice")
	carol := p.conns("carol", 0)
	for route, want := range map[string]string{"gateway": "carol, calling through", "leader": "only a proxy speaks for others"} {
		err := produceUnary(asAlice, carol[route])
		require.Equal(t, codes.PermissionDenied, status.Code(err), "%s: %v", route, err)
		require.ErrorContains(t, err, want)
	}
	// A proxy that names no principal is refused, whatever the policy lets it do.
	err = consumeUnary(p.ctx, p.dial("proxy1", p.leader()))
	require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	require.ErrorContains(t, err, "must name the principal of the call")

	p.awaitAuditLine("audit: denied", "method=/log.v1.Log/Produce ", "/client/bob", "principal=bob")
	p.awaitAuditLine("audit: denied", "method=/node.v1.Node/Append", "/proxy/"+p.gateway.Name, "principal=bob", "may not produce")
	p.awaitAuditLine("audit: denied", "method=/node.v1.Node/Append", "/proxy/proxy4", "principal=bob")
	p.awaitAuditLine("audit: allowed", "method=/node.v1.Node/Promise", "/storage/")
}

// While one principal of a gateway is refused over and over, another produces undisturbed.
func TestARefusedPrincipalDisturbsNoOtherPrincipal(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	p := startACLCluster(t)
	alice, bob := p.conns("alice", 2)["gateway"], p.conns("bob", 3)["gateway"]
	var refused, appended atomic.Int64
	ctx, stop := context.WithCancel(p.ctx)
	defer stop()
	retried := p.gauge(p.gateway.Admin, "logproxy_forward_append_retries_total")
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				if err := produceUnary(p.ctx, bob); status.Code(err) != codes.PermissionDenied {
					t.Errorf("bob: got %v, want PermissionDenied", err)
					return
				}
				refused.Add(1)
			}
		})
		wg.Go(func() {
			for ctx.Err() == nil {
				if err := produceUnary(p.ctx, alice); err != nil {
					t.Errorf("alice: unexpected error: %v", err)
					return
				}
				appended.Add(1)
			}
		})
	}
	p.until("alice and bob each get 300 answers", func() error {
		if refused.Load() < 300 || appended.Load() < 300 {
			return fmt.Errorf("%d refused, %d appended", refused.Load(), appended.Load())
		}
		return nil
	})
	stop()
	wg.Wait()
	require.Equal(t, retried, p.gauge(p.gateway.Admin, "logproxy_forward_append_retries_total"), "the proxy resent alice's batches")
	next := p.nextOffset("bob")
	require.Equal(t, appended.Load(), int64(next), "a refused record is in the log")
}

// The policy changes while everything runs. Streams that lose their permission end, and the others do not
// notice. A file that does not load changes nothing.
func TestThePolicyChangesWhileStreamsAreOpen(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	p := startACLCluster(t)
	alice, bob := p.conns("alice", 2), p.conns("bob", 3)
	require.NoError(t, produceUnary(p.ctx, alice["leader"]))
	streamErrs := make(chan error, len(bob)) // room for one error per stream
	for _, conn := range bob {
		s, err := logv1.NewLogClient(conn).ConsumeStream(p.ctx, &logv1.ConsumeRequest{})
		require.NoError(t, err)
		_, err = s.Recv()
		require.NoError(t, err)
		go func() {
			for err == nil {
				_, err = s.Recv()
			}
			streamErrs <- err
		}()
	}
	streams := map[string]logv1.Log_ProduceStreamClient{}
	for route, conn := range alice {
		s, err := logv1.NewLogClient(conn).ProduceStream(p.ctx)
		require.NoError(t, err)
		streams[route] = s
	}
	requireStreamsWork := func() {
		t.Helper()
		for route, s := range streams {
			require.NoError(t, s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}}), route)
			_, err := s.Recv()
			require.NoError(t, err, route)
		}
	}
	requireStreamsWork()

	// A truncated policy file shows in the metrics, and does not affect clients.
	p.writePolicy(basePolicy + "p, bob, *, consu")
	awaitReloadState := func(what string, failing float64) {
		t.Helper()
		p.until("every node "+what, func() error {
			for _, n := range p.Nodes {
				if p.metric(n, "logd_acl_reload_failing") != failing {
					return errors.New(n.Name + " has a different reload state")
				}
			}
			return nil
		})
	}
	awaitReloadState("refuses the file", 1)
	requireStreamsWork()
	require.NoError(t, consumeUnary(p.ctx, bob["gateway"]))

	// Bob loses all permissions.
	p.writePolicy(basePolicy + "p, alice, *, produce\n")
	for range bob {
		select {
		case err := <-streamErrs:
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
			require.ErrorContains(t, err, "bob")
		case <-p.ctx.Done():
			t.Fatal("one of bob's streams is still open")
		}
	}
	awaitReloadState("accepts the file", 0)
	requireStreamsWork()

	// After a SIGHUP Bob may even produce. Alice may not, and her streams fail.
	p.writePolicy(basePolicy + "p, bob, *, produce\np, bob, *, consume\n")
	for _, n := range p.Nodes {
		require.NoError(t, n.Signal(syscall.SIGHUP))
	}
	for route, s := range streams {
		for {
			_ = s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}}) // Recv has the reason
			if _, err := s.Recv(); err != nil {
				require.Equal(t, codes.PermissionDenied, status.Code(err), "%s: %v", route, err)
				break
			}
		}
	}
	for route, conn := range bob {
		p.until("bob produces by "+route, func() error { return produceUnary(p.ctx, conn) })
	}
}

// If the policy does not let the nodes join, they cannot form a cluster. They report that, and form one once the policy
// is fixed.
func TestPolicyWithoutJoinRuleBlocksBootstrap(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	p := prepareACLCluster(t, "p, alice, *, produce\n")
	require.NoError(t, p.Start())
	p.until("a node says that it may not join", func() error {
		var all []string
		for _, n := range p.Nodes {
			all = append(all, p.readiness(n))
		}
		if text := strings.Join(all, "\n"); !strings.Contains(text, "may not join") {
			return errors.New(text)
		}
		return nil
	})
	p.writePolicy(aliceAndBobPolicy)
	require.NoError(t, p.Ready(p.ctx))
}

// readiness returns what a node says it is waiting for.
func (p *aclCluster) readiness(n *harness.Node) string {
	page, err := testutil.Fetch(p.ctx, http.DefaultClient, "http://"+n.Admin+"/readyz")
	if err != nil {
		return err.Error()
	}
	return page.Body
}
