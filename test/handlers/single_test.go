package handlers

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/portblock"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

func TestSystemDevDelivers(t *testing.T) {
	suite.Join(t, "handlers")
	forEachProgram(t, func(t *testing.T, p program) {
		h := newHandler(t, p)
		base := testutil.Ports(t)
		startLogd(t, nil, "dev", "-nodes", "1", "-port-base", strconv.Itoa(base), "-data-dir", t.TempDir(), "-config", writeBlock(t, h))
		deliverBacklog(t, dial(t, portblock.Addr(base)), h)
	})
}

func TestSystemServeDelivers(t *testing.T) {
	suite.Join(t, "handlers")
	forEachProgram(t, func(t *testing.T, p program) {
		h := newHandler(t, p)
		addr := startServe(t, nil, "-config", writeBlock(t, h))
		deliverBacklog(t, dial(t, addr), h)
	})
}

// The deliveries need no token, while all clients do.
func TestSystemServeWithATokenDelivers(t *testing.T) {
	suite.Join(t, "handlers")
	h := newHandler(t, inGo())
	token := rand.Text()
	addr := startServe(t, append(variables("LOGD", h.url), "LOGD_TOKEN="+token), "-plaintext")
	deliverBacklog(t, dial(t, addr, client.WithToken(token)), h)
	_, err := dial(t, addr).Topic("orders").Describe(t.Context())
	assert.Equal(t, codes.Unauthenticated, status.Code(err), "%v", err)
}

// deliverBacklog produces jobs while the handler is down, then starts it, and checks the outputs.
func deliverBacklog(t *testing.T, c *client.Client, h *handler) {
	t.Helper()
	o := newOrders(t, c)
	require.NoError(t, o.add(100))
	o.awaitQueue("the block's settings", func(q *logv1.Queue) bool { return q.GetSettings().GetMaxAttempts() == maxAttempts })
	h.supervise(t)
	assert.Empty(t, o.check())
}

func writeBlock(t *testing.T, h *handler) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "deliver.hcl")
	require.NoError(t, os.WriteFile(path, []byte(block(h.url)), 0o600))
	return path
}

func startServe(t *testing.T, env []string, args ...string) (addr string) {
	t.Helper()
	base := testutil.Ports(t)
	addr = portblock.Addr(base)
	env = append(env, "LOGD_PORTS_ADMIN="+strconv.Itoa(base+1))
	startLogd(t, env, append([]string{"serve", "-data-dir", t.TempDir(), "-listen", addr}, args...)...)
	return addr
}

// startLogd runs logd until the test ends. It must then stop in good order.
func startLogd(t *testing.T, env []string, args ...string) {
	t.Helper()
	logd := &harness.Process{Name: "logd", Path: filepath.Join(bin, "logd"), Args: args, Env: env, Log: filepath.Join(t.TempDir(), "logd.log")}
	showLogOnFailure(t, logd)
	require.NoError(t, logd.Start())
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		assert.NoError(t, logd.Stop(ctx))
	})
}
