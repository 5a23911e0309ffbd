package e2e_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// The store is versitygw, which checks signatures, checksums and conditions. Its network has only a loopback device.
func TestSystemBucketOutlivesItsCluster(t *testing.T) {
	suite.Join(t, "bucket")
	program := filepath.Join(os.Getenv(toolsMark), "versitygw")
	require.FileExists(t, program, "make test-bucket builds it")
	if !inOwnNetwork(t) {
		return
	}
	require.NoError(t, harness.IP("link set lo up"))
	const address = "127.0.0.1:9000"
	b, root := harness.Bucket{Endpoint: "http://" + address, Name: "history", AccessKey: "logd", SecretKey: rand.Text()}, t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(root, b.Name), 0o700))
	// It sends metrics and events only if a flag or a variable names a receiver, so it gets no variables.
	server := &harness.Process{Name: "versitygw", Path: "env", Log: filepath.Join(t.TempDir(), "log"), Args: []string{
		"-i", program, "--port", address, "--access", b.AccessKey, "--secret", b.SecretKey, "--health", "/health", "--keep-alive", "posix", root,
	}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of the store's log:\n%s", server.Tail(20))
		}
		require.NoError(t, server.Close())
	})
	s := bucketScenario{Bucket: b, localBytes: 16 << 20, rounds: 3, stopStore: func() { require.NoError(t, server.Kill()) }}
	s.startStore = func() {
		require.NoError(t, server.Start())
		require.NoError(t, harness.Within(t.Context(), waitTimeout, "the store responds", func() error {
			_, err := harness.Get(t.Context(), b.Endpoint+"/health")
			return err
		}))
	}
	s.startStore()

	w, want := s.fill(t)
	s.replaceNode(w, want)
	w = s.restore(w, want, firstPrefix, "copy")
	require.NoError(t, os.RemoveAll(filepath.Join(root, b.Name, firstPrefix)), "the copy must not need its source")
	s.restore(w, want, "copy", "copy", "-take-over")
}
