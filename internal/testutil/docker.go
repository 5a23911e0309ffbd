package testutil

import (
	"bytes"
	"os/exec"
	"testing"
	"time"
)

// NeedDocker skips the test unless a Docker engine responds. Some machines have only the client.
func NeedDocker(t testing.TB) {
	t.Helper()
	out, err := exec.CommandContext(Context(t, time.Minute), "docker", "ps", "--quiet").CombinedOutput()
	if err != nil {
		t.Skipf("no Docker engine responds: %v: %s", err, bytes.TrimSpace(out))
	}
}
