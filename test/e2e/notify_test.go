package e2e_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// The test checks the messages to a service manager. A node sends READY=1 once it listens, even if its cluster takes
// days to form. A sidecar sends READY=1 once an application that starts after it can use the log. Both report what they
// wait for, when they have reloaded, and that they are stopping.
func TestServiceManager(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	node, sidecar := w.Nodes[0], w.proxy
	nodeSocket, sidecarSocket := newNotifySocket(t), newNotifySocket(t)

	node.Env = []string{"NOTIFY_SOCKET=" + nodeSocket.Path}
	require.NoError(t, node.Start())
	message := nodeSocket.next()
	require.Contains(t, message, "STATUS=reading the log in "+node.DataDir)
	require.Contains(t, message, "EXTEND_TIMEOUT_USEC=30000000")
	// These lines come in one message or in two, depending on whether the bootstrap's first check precedes READY=1.
	nodeSocket.until("READY=1", "STATUS=in no cluster yet: waiting for nodes to bootstrap a cluster with: bootstrap_expect is 3")

	sidecar.Env = []string{"NOTIFY_SOCKET=" + sidecarSocket.Path}
	require.NoError(t, sidecar.Start())
	message = sidecarSocket.next()
	require.Len(t, message, 1, "the sidecar must send only a status before it is ready: %q", message)
	require.Regexp(t, "^STATUS=no node (has been found|can be written to or read from)", message[0])

	require.NoError(t, w.Start())
	nodeSocket.until("STATUS=ready")
	sidecarSocket.until("READY=1")
	_, err := logv1.NewLogClient(w.naive()).Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("the first")}})
	require.NoError(t, err, "READY means that the log can be used")

	for process, socket := range map[*harness.Process]*notifySocket{node.Process: nodeSocket, sidecar.Process: sidecarSocket} {
		require.NoError(t, process.Signal(syscall.SIGHUP))
		socket.until("RELOADING=1")
		socket.until("READY=1")
	}
	require.NoError(t, node.Stop(w.ctx))
	require.Contains(t, nodeSocket.until("STOPPING=1"), "EXTEND_TIMEOUT_USEC=45000000")
	require.NoError(t, sidecar.Stop(w.ctx))
	sidecarSocket.until("STOPPING=1")
}

// notifySocket is the service manager's socket, whose path is in NOTIFY_SOCKET.
type notifySocket struct {
	*clitest.NotifySocket
	t *testing.T
}

func newNotifySocket(t *testing.T) *notifySocket {
	t.Helper()
	return &notifySocket{clitest.ListenNotify(t, filepath.Join(testutil.SocketDir(t), "notify")), t}
}

// next returns the next message, one string per line.
func (s *notifySocket) next() []string {
	s.t.Helper()
	return s.Next(waitTimeout)
}

// until reads messages until each given string has arrived, as a whole line or as the prefix of one. It returns the
// last message that it read.
func (s *notifySocket) until(lines ...string) []string {
	s.t.Helper()
	ctx, cancel := context.WithTimeoutCause(s.t.Context(), waitTimeout, fmt.Errorf("did not receive all of %q", lines))
	defer cancel()
	for {
		message := s.next()
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return slices.ContainsFunc(message, func(l string) bool { return strings.HasPrefix(l, line) })
		})
		if len(lines) == 0 {
			return message
		}
		require.NoError(s.t, context.Cause(ctx), "the last message was %q", message)
	}
}
