package e2e_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// methodCount returns how many invented methods to call. The environment may ask for more.
func methodCount(t *testing.T) int {
	n, err := strconv.Atoi(os.Getenv("LOGD_TEST_METHODS"))
	if err != nil {
		n = 2000
	}
	t.Logf("%d methods", n)
	return n
}

// Names that callers invent appear in no metric, so labels are bounded.
func TestInventedMethodsMakeNoSeries(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	n := methodCount(t)
	for name, target := range map[string]struct {
		conn  *grpc.ClientConn
		admin string
	}{
		"proxy": {w.naive(), w.proxy.Admin},
		"node":  {w.dial("client", w.leader()), w.leader().Admin},
	} {
		t.Run(name, func(t *testing.T) {
			w := w.in(t)
			call := func(method string) codes.Code {
				return status.Code(target.conn.Invoke(w.ctx, method, &emptypb.Empty{}, &emptypb.Empty{}))
			}
			invented := func() string {
				return []string{"/log.v1.Log/", "/grpc.reflection.v1.X/", "/a.b.C/", "/"}[rand.IntN(4)] + fmt.Sprintf("M%x", rand.Uint64())
			}
			for range 20 {
				call(invented())
			}
			before := len(w.metrics(target.admin))
			var wg sync.WaitGroup
			for range 16 {
				wg.Go(func() {
					for range n / 16 {
						if c := call(invented()); c != codes.Unimplemented && c != codes.Unavailable {
							t.Errorf("an invented method returned %s", c)
						}
					}
				})
			}
			wg.Wait()
			require.InDelta(t, before, len(w.metrics(target.admin)), 40)
		})
	}
	_, err := produce(w.ctx, w.naive(), "the log still works")
	require.NoError(t, err)
}

// A caller describes itself in metadata. Metadata that is too large, that the caller may not set, or that
// belongs to another cluster is refused, and the error names it.
func TestInvalidMetadataIsRefused(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	leader := w.leader()
	_, err := produce(w.ctx, w.naive(), "one")
	require.NoError(t, err)
	read := func(conn *grpc.ClientConn, kv ...string) error {
		_, err := logv1.NewLogClient(conn).Consume(metadata.AppendToOutgoingContext(w.ctx, kv...), &logv1.ConsumeRequest{})
		return err
	}
	conns := map[string]*grpc.ClientConn{"proxy": w.naive(), "node": w.dial("client", leader)}
	for name, conn := range conns {
		require.NoError(t, read(conn, "x-mine", strings.Repeat("a", 8<<10)), name)
		err := read(conn, "x-mine", strings.Repeat("a", 64<<10))
		require.NotEqual(t, codes.OK, status.Code(err), name)
		require.NoError(t, read(conn), "%s: the connection stays usable", name)

	}

	// Sessions exist only at a proxy, not at a node. A proxy accepts only positions of its own cluster. A position
	// that the log never had does not affect the other clients of the session.
	proxy, cluster := conns["proxy"], w.stats(leader).GetClusterId()
	for _, bad := range []string{
		"x", ":", "1", "not-a-uuid:1", cluster + ":-1", cluster + ":99999999999999999999999",
		"00000000-0000-4000-8000-000000000000:1",
	} {
		err := read(proxy, "logd-position", bad)
		require.Equal(t, codes.InvalidArgument, status.Code(err), "position %q: %v", bad, err)
		require.Contains(t, err.Error(), "logd-position")
	}
	for _, far := range []string{"1000000", "18446744073709551615"} {
		for _, session := range []string{"", "mine"} {
			kv := []string{"logd-position", cluster + ":" + far}
			if session != "" {
				kv = append(kv, "logd-session", session)
			}
			err := read(proxy, kv...)
			require.Equal(t, apierr.ReasonPositionUnknown, apierr.ReasonOf(err), "%v", err)
			require.NoError(t, read(proxy), "one caller's unknown position must not affect other callers")
			require.NoError(t, read(w.naive(), kv[2:]...), "one call's unknown position must not affect its session")
		}
	}
	for _, cert := range []string{"client", "admin", w.follower().Name} {
		err := read(w.dial(cert, leader), "logd-original-principal", "root")
		require.Equal(t, codes.PermissionDenied, status.Code(err), "%s: %v", cert, err)
	}
	require.Equal(t, codes.PermissionDenied, status.Code(read(w.dial("proxy1", leader))), "a proxy must name the principal")

	// No caller can call Join or Promise in the name of another node, and a proxy cannot call them at all.
	for _, cert := range []string{"client", "admin", "proxy1", w.follower().Name} {
		node := nodev1.NewNodeClient(w.dial(cert, leader))
		_, err := node.Join(w.ctx, &nodev1.JoinRequest{Id: "node9.00000009", RpcAddr: w.Host(201) + ":1"})
		require.Contains(t, []codes.Code{codes.PermissionDenied, codes.InvalidArgument}, status.Code(err), "%s: %v", cert, err)
		_, err = node.Promise(w.ctx, &nodev1.PromiseRequest{ClusterId: "00000000-0000-4000-8000-000000000000", Initiator: "node9.00000009", Servers: []string{"node9.00000009"}})
		require.Contains(t, []codes.Code{codes.PermissionDenied, codes.InvalidArgument}, status.Code(err), "%s: %v", cert, err)
		if cert != "admin" {
			_, err = node.RemovePeer(w.ctx, &nodev1.RemovePeerRequest{Id: w.stats(w.follower()).GetNodeId()})
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%s: %v", cert, err)
		}
	}
	// A replayed Join of a current member changes nothing.
	f := w.follower()
	before := w.stats(leader).GetPeers()
	_, err = nodev1.NewNodeClient(w.dial(f.Name, leader)).Join(w.ctx, &nodev1.JoinRequest{Id: w.stats(f).GetNodeId(), RpcAddr: w.Host(201) + ":1"})
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(before), fmt.Sprint(w.stats(leader).GetPeers()))
	_, err = produce(w.ctx, w.naive(), "the log still works")
	require.NoError(t, err)
}
