// Package admintest runs an admin server for a test.
package admintest

import (
	"cmp"
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
)

// Server is a running admin server.
type Server struct {
	*telemetry.Admin
	Cancel context.CancelFunc // begins to stop the server

	t    testing.TB
	done chan struct{} // closed when Run has returned
	err  error         // the result of Run
}

// Start runs an admin server until the test ends. By default, it listens on a free port of loopback.
func Start(t testing.TB, o telemetry.AdminOptions) *Server {
	t.Helper()
	o.Address = cmp.Or(o.Address, "127.0.0.1:0")
	admin, err := telemetry.OpenAdmin(o)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	s := &Server{Admin: admin, t: t, Cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		s.err = admin.Run(ctx)
	}()
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		s.Stop()
	})
	return s
}

// Stop calls Cancel and Wait.
func (s *Server) Stop() {
	s.t.Helper()
	s.Cancel()
	s.Wait()
}

// Wait fails the test unless the server ends without an error.
func (s *Server) Wait() {
	s.t.Helper()
	testutil.Receive(s.t, 20*time.Second, s.done, "the end of the admin server")
	require.NoError(s.t, s.err)
}
