package main

import (
	"context"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/cmd/internal/recovery"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// promisedNode creates a stopped node that has made a bootstrap promise. The callback runs before the replica is
// closed. promisedNode returns the node's data directory and the id under which it made the promise.
func promisedNode(t *testing.T, uuid string, beforeClose func(r *replica.Replica, id string)) (dataDir, id string) {
	t.Helper()
	dataDir = filepath.Join(t.TempDir(), "n1")
	id, err := datadir.LoadNodeID(vfs.OS{}, dataDir, "n1")
	require.NoError(t, err)
	r, err := replica.Open(replica.Config{ID: id, FS: vfs.OS{}, Dir: filepath.Join(dataDir, "raft")})
	require.NoError(t, err)
	store, err := bootstrap.Open(vfs.OS{}, dataDir)
	require.NoError(t, err)
	require.NoError(t, store.Make(bootstrap.Promise{Cluster: uuid, Initiator: id, Servers: []string{id, "n2.00000002", "n3.00000003"}}))
	require.NoError(t, r.Bind(uuid))
	beforeClose(r, id)
	require.NoError(t, r.Close())
	return dataDir, id
}

func TestForgetMakesANewNode(t *testing.T) {
	const uuid = "11111111-1111-4111-8111-111111111111"
	dataDir, id := promisedNode(t, uuid, func(*replica.Replica, string) {})
	before := readFiles(t, dataDir)

	got := logd(t, "no\n", "bootstrap", "forget", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stdout, id+", n2.00000002, n3.00000003")
	require.Contains(t, got.stderr, "nothing was changed")
	require.Equal(t, before, readFiles(t, dataDir))

	require.Equal(t, 2, logd(t, uuid+"\n", "bootstrap", "forget", "-format", "json", dataDir).code, "-format json cannot ask for confirmation")
	require.Equal(t, before, readFiles(t, dataDir))

	lock, err := vfs.OS{}.Lock(filepath.Join(dataDir, "lock"))
	require.NoError(t, err)
	got = logd(t, "", "bootstrap", "forget", "-yes", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "in use by a running node")
	require.NoError(t, lock.Close())

	got = logd(t, uuid+"\n", "bootstrap", "forget", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	store, err := bootstrap.Open(vfs.OS{}, dataDir)
	require.NoError(t, err)
	_, ok := store.Promised()
	require.False(t, ok)
	next, err := datadir.LoadNodeID(vfs.OS{}, dataDir, "n1")
	require.NoError(t, err)
	require.NotEqual(t, id, next, "the old id is not used again")
	r, err := replica.Open(replica.Config{ID: next, FS: vfs.OS{}, Dir: filepath.Join(dataDir, "raft")})
	require.NoError(t, err)
	require.Empty(t, r.View().ClusterID, "the node belongs to no cluster")
	require.NoError(t, r.Close())

	got = logd(t, "", "bootstrap", "forget", "-yes", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "no promise")
}

// If the command is interrupted at any of its changes, the next run completes the work.
func TestAnInterruptedForgetCanBeRepeated(t *testing.T) {
	const uuid = "11111111-1111-4111-8111-111111111111"
	for n, completed := int64(1), false; !completed; n++ {
		dataDir, id := promisedNode(t, uuid, func(*replica.Replica, string) {})
		disk := faultfs.Wrap(vfs.OS{}, faultfs.When(
			faultfs.All(faultfs.Is(faultfs.Remove, faultfs.SyncDir), faultfs.From(n)), faultfs.Fail(syscall.EIO)))
		o, err := offline.Open(disk, dataDir, datadir.Subdir)
		require.NoError(t, err)
		_, err = recovery.Forget(disk, &inspect.Node{Node: o, Dir: dataDir}, func(bootstrap.Promise) error { return nil })
		require.NoError(t, o.Close())
		completed = err == nil
		if completed {
			require.Greater(t, n, int64(5), "the test has injected a fault at several steps")
			break
		}
		got := logd(t, "", "bootstrap", "forget", "-yes", dataDir)
		if got.code != 0 { // only the final sync of the removal had failed
			require.Contains(t, got.stderr, "no promise", "at %d", n)
		}
		next, err := datadir.LoadNodeID(vfs.OS{}, dataDir, "n1")
		require.NoError(t, err)
		require.NotEqual(t, id, next)
		require.NoFileExists(t, filepath.Join(dataDir, "raft", "cluster-id"))
		require.NoFileExists(t, filepath.Join(dataDir, "promise"))
	}
}

func TestForgetRefusesANodeWithState(t *testing.T) {
	const uuid = "11111111-1111-4111-8111-111111111111"
	dataDir, _ := promisedNode(t, uuid, func(r *replica.Replica, id string) {
		require.NoError(t, r.Bootstrap(context.Background(), uuid, []string{id, "n2.00000002", "n3.00000003"}))
	})
	before := readFiles(t, dataDir)
	got := logd(t, "", "bootstrap", "forget", "-yes", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, uuid)
	require.Contains(t, got.stderr, "nothing was changed")
	require.Equal(t, before, readFiles(t, dataDir))
}
