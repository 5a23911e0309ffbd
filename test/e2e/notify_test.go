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

	"github.com/logd-io/logd/internal/cli/clitest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// The test checks the messages to a service manager. A node sends READY=1 once it listens, even if its cluster takes
// days to form. A sidecar sends READY=1 once an application that starts after it can use the log. Both report what they
// wait for, when they have reloaded, and that they are stopping.
func TestServiceManager(t *testing.T) {
	w := prepare(t, nil)
	node, sidecar := w.Nodes[0], w.proxy
	ofNode, ofSidecar := newNotifySocket(t), newNotifySocket(t)

	t.Setenv("NOTIFY_SOCKET", ofNode.Path)
	require.NoError(t, node.Start())
	said := ofNode.next()
	require.Contains(t, said, "STATUS=reading the log in "+node.DataDir)
	require.Contains(t, said, "EXTEND_TIMEOUT_USEC=30000000")
	// These lines come in one message or in two, depending on whether the bootstrap's first check precedes READY=1.
	ofNode.until("READY=1", "STATUS=in no cluster yet: waiting for nodes to begin a cluster with: bootstrap_expect is 3")

	t.Setenv("NOTIFY_SOCKET", ofSidecar.Path)
	require.NoError(t, sidecar.Start())
	said = ofSidecar.next()
	require.Len(t, said, 1, "it is not ready: %q", said)
	require.Regexp(t, "^STATUS=no node (has been found|can be written to or read from)", said[0])

	t.Setenv("NOTIFY_SOCKET", "")
	require.NoError(t, w.Start())
	ofNode.until("STATUS=ready")
	ofSidecar.until("READY=1")
	_, err := logv1.NewLogClient(w.naive()).Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("the first")}})
	require.NoError(t, err, "READY means that the log can be used")

	for process, socket := range map[*harness.Process]*notifySocket{node.Process: ofNode, sidecar.Process: ofSidecar} {
		require.NoError(t, process.Signal(syscall.SIGHUP))
		socket.until("RELOADING=1")
		socket.until("READY=1")
	}
	require.NoError(t, node.Stop(w.ctx))
	require.Contains(t, ofNode.until("STOPPING=1"), "EXTEND_TIMEOUT_USEC=45000000")
	require.NoError(t, sidecar.Stop(w.ctx))
	ofSidecar.until("STOPPING=1")
}

// notifySocket is what NOTIFY_SOCKET names.
type notifySocket struct {
	*clitest.NotifySocket
	t *testing.T
}

func newNotifySocket(t *testing.T) *notifySocket {
	t.Helper()
	return &notifySocket{clitest.ListenNotify(t, filepath.Join(t.TempDir(), "notify")), t}
}

// next returns the next message, one string per line.
func (s *notifySocket) next() []string {
	s.t.Helper()
	return s.Next(patience)
}

// until reads messages until each given string has arrived, as a whole line or as the prefix of one. It returns the
// last message that it read.
func (s *notifySocket) until(lines ...string) []string {
	s.t.Helper()
	ctx, cancel := context.WithTimeoutCause(s.t.Context(), patience, fmt.Errorf("not all of %q", lines))
	defer cancel()
	for {
		said := s.next()
		lines = slices.DeleteFunc(lines, func(line string) bool {
			return slices.ContainsFunc(said, func(l string) bool { return strings.HasPrefix(l, line) })
		})
		if len(lines) == 0 {
			return said
		}
		require.NoError(s.t, context.Cause(ctx), "the last message was %q", said)
	}
}
