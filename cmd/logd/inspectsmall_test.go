package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/vfs"
)

// flipAfter flips bits of the byte that follows marker in a file. A second call undoes the first.
func flipAfter(t *testing.T, name, marker string, mask byte) {
	t.Helper()
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	at := bytes.Index(b, []byte(marker))
	require.GreaterOrEqual(t, at, 0, name)
	b[at+len(marker)] ^= mask
	require.NoError(t, os.WriteFile(name, b, 0o600))
}

func TestVerifyReportsSmallFiles(t *testing.T) {
	dir, id := stoppedNode(t)
	write := func(file, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
	}
	write("addrs.json", `{"id": "`+id+`", "rpc": "127.0.0.1:8400"}`)
	write("peers.json", `{"`+id+`": "127.0.0.1:8400"}`)
	write("gossip.keyring", `["AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="]`)
	write("raft/acknowledged", string(make([]byte, 32<<10)))
	promises, err := bootstrap.Open(vfs.OS{}, dir)
	require.NoError(t, err)
	require.NoError(t, promises.Make(bootstrap.Promise{Cluster: inspectedCluster, Initiator: id, Servers: []string{id}}))
	requireReported := func(file string) {
		got := logd(t, "", "inspect", "verify", dir)
		require.Equal(t, 1, got.code, file)
		require.Contains(t, got.stdout, filepath.Join(dir, file)+": ")
		require.Contains(t, got.stdout, "; 1 damaged places")
	}
	for _, flip := range []struct {
		file, after string
		mask        byte
	}{
		{"node-id", "", 1}, {"raft/cluster-id", "", 1}, {"addrs.json", "n1.", 1}, {"addrs.json", ".1:", 64},
		{"peers.json", "", 1}, {"peers.json", ".1:", 64}, {"gossip.keyring", "AAE", 128}, {"promise", "n1.", 1},
		{"raft/acknowledged", "", 1}, {"raft/scrubbed", "", 1}, {"raft/raft-state", "", 1}, {"raft/log/durable-end", "", 1},
	} {
		flipAfter(t, filepath.Join(dir, flip.file), flip.after, flip.mask)
		requireReported(flip.file)
		flipAfter(t, filepath.Join(dir, flip.file), flip.after, flip.mask)
	}
	require.Zero(t, logd(t, "", "inspect", "verify", dir).code)
	write("raft/diverged", "{}")
	requireReported("raft/diverged")
}

// The entry of a rebuild names the former cluster. With a corrupt uuid there, the node would never start again.
func TestRecoverCorrectsAFlippedClusterID(t *testing.T) {
	dir, _ := stoppedNode(t)
	flipAfter(t, filepath.Join(dir, "raft/cluster-id"), "", 1)
	for _, args := range [][]string{{"recover", "-yes", dir}, {"inspect", "verify", dir}} {
		got := logd(t, "", args...)
		require.Zero(t, got.code, "%+v", got)
	}
	runNode(t, dir, "", nil, nil)
}
