package agent_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/vfs"
)

// corruptions lists what a power loss, a full disk or an editor can do to a small file. A nil result means
// that the file is gone.
var corruptions = map[string]func(text []byte) []byte{
	"cut short":         func(b []byte) []byte { return b[:len(b)/2] },
	"zeros":             func(b []byte) []byte { return make([]byte, len(b)) },
	"empty":             func([]byte) []byte { return []byte{} },
	"garbage":           func(b []byte) []byte { return bytes.Repeat([]byte{0xa7, 'x', '\n'}, len(b)/3+1) },
	"too long":          func(b []byte) []byte { return append(b, bytes.Repeat([]byte("0"), 2<<20)...) },
	"a flipped bit":     func(b []byte) []byte { return flipBit(b, 8*(len(b)/2)+6) },
	"another digit":     func(b []byte) []byte { return flipBit(b, 8*max(0, bytes.IndexAny(b, "0123456789bcde"))) },
	"missing":           func([]byte) []byte { return nil },
	"a byte-order mark": func(b []byte) []byte { return append([]byte("\ufeff"), b...) },
	"CRLF line ends":    func(b []byte) []byte { return bytes.ReplaceAll(b, []byte("\n"), []byte("\r\n")) },
}

func flipBit(b []byte, bit int) []byte {
	b = bytes.Clone(b)
	if len(b) > 0 {
		b[bit/8] ^= 1 << (bit % 8)
	}
	return b
}

// stoppedNode is a node that was ready and has stopped, whose directory can be copied.
type stoppedNode struct {
	config.Node
	id, cluster string
}

func (w *world) stoppedNode() stoppedNode {
	w.t.Helper()
	c := w.config("n1", 1)
	c.Log.SegmentSize = 64 << 10
	n := w.start(c)
	n.waitUntil("ready", isReady)
	s := stoppedNode{c, n.ID(), n.View().ClusterID}
	n.drain()
	return s
}

// modifiedCopy copies the data directory, lets the callback modify the copy, and returns a configuration for the copy.
func (s stoppedNode) modifiedCopy(t *testing.T, change func(dir string)) config.Node {
	t.Helper()
	c := s.Node
	c.DataDir = filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.CopyFS(c.DataDir, os.DirFS(s.DataDir)))
	change(c.DataDir)
	return c
}

// requireOpens opens the node, requires that its identity is unchanged, and returns its warnings.
func (s stoppedNode) requireOpens(t *testing.T, c config.Node) string {
	t.Helper()
	var log bytes.Buffer
	a, err := agent.Open(c, agent.Deps{Logger: hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})})
	require.NoError(t, err)
	require.Equal(t, s.id, a.ID())
	require.Equal(t, s.cluster, a.View().ClusterID)
	require.NoError(t, a.Close())
	return log.String()
}

// corrupt applies a function from the corruptions table to a file.
func corrupt(t *testing.T, name string, how func([]byte) []byte) {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	text = how(text)
	if text == nil {
		require.NoError(t, os.Remove(name))
		return
	}
	require.NoError(t, os.WriteFile(name, text, 0o600))
}

// After any corruption of any small file, the node keeps its id and its cluster, and the next start has
// nothing left to repair.
func TestSmallFiles(t *testing.T) {
	t.Parallel()
	s := newWorld(t).stoppedNode()
	files := []string{"gossip.keyring"}
	require.NoError(t, os.WriteFile(filepath.Join(s.DataDir, files[0]), []byte("[\n  \""+s.GossipKey+"\"\n]"), 0o600))
	require.NoError(t, filepath.WalkDir(s.DataDir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !strings.HasSuffix(path, ".seg") && !strings.HasSuffix(path, ".off") && entry.Name() != files[0] {
			name, err := filepath.Rel(s.DataDir, path)
			files = append(files, name)
			return err
		}
		return err
	}))
	require.Subset(t, files, []string{"addrs.json", "gossip.snapshot", "node-id", "peers.json", "promise", "raft/cluster-id", "raft/raft-state"})
	for _, file := range files {
		for what, how := range corruptions {
			t.Run(file+"/"+what, func(t *testing.T) {
				c := s.modifiedCopy(t, func(dir string) { corrupt(t, filepath.Join(dir, file), how) })
				first := s.requireOpens(t, c)
				if file == "node-id" || file == "raft/cluster-id" {
					harmless := what == "a byte-order mark" || what == "CRLF line ends"
					require.Equal(t, !harmless, strings.Contains(first, "has been restored from other files"), "%s", first)
					require.NotContains(t, s.requireOpens(t, c), "has been restored")
				}
			})
		}
	}
}

// The log alone is enough to repair an id, as on a node that joined its cluster and so has no promise.
func TestAFlippedBitOfAnIDIsRepaired(t *testing.T) {
	t.Parallel()
	s := newWorld(t).stoppedNode()
	require.NoError(t, os.Remove(filepath.Join(s.DataDir, "promise")))
	for _, file := range []string{"node-id", "raft/cluster-id"} {
		name := filepath.Join(s.DataDir, file)
		intact := testutil.ReadFile(t, name)
		for bit := 0; bit < 8*len(intact); bit += 7 { // reaches every byte, and every bit of a byte
			require.NoError(t, os.WriteFile(name, flipBit([]byte(intact), bit), 0o600))
			require.Contains(t, s.requireOpens(t, s.Node), "has been restored", "bit %d of %s", bit, file)
			require.Equal(t, intact, testutil.ReadFile(t, name))
		}
	}
}

// The log of a node that catches up may name only the predecessors of the node and of its rebuilt cluster.
func TestIDsThatTheLogDoesNotNameYetAreKept(t *testing.T) {
	t.Parallel()
	s := newWorld(t).stoppedNode()
	s.id, s.cluster = "n1.01234567", "0f1e2d3c-4b5a-4978-8695-a4b3c2d1e0f1"
	require.NoError(t, datadir.WriteNodeID(vfs.OS{}, s.DataDir, s.id))
	require.NoError(t, datadir.WriteClusterID(vfs.OS{}, filepath.Join(s.DataDir, "raft"), s.cluster))
	require.NotContains(t, s.requireOpens(t, s.Node), "has been restored")

	require.NoError(t, os.WriteFile(filepath.Join(s.DataDir, "peers.json"), []byte(`{"n1.01234567": "127.0.0.1:1"}`), 0o600))
	corrupt(t, filepath.Join(s.DataDir, "node-id"), corruptions["another digit"])
	require.Contains(t, s.requireOpens(t, s.Node), "has been restored", "addrs.json and peers.json agree")
}

// A file that forbids a node to start still does so when it is corrupt, and the error says what to do.
func TestCorruptFilesThatForbidAStart(t *testing.T) {
	t.Parallel()
	s := newWorld(t).stoppedNode()
	for file, advice := range map[string]string{"diverged": "start it with an empty data_dir", "unfinished": "run logd recover again"} {
		for what, how := range corruptions {
			t.Run(file+"/"+what, func(t *testing.T) {
				c := s.modifiedCopy(t, func(dir string) {
					name := filepath.Join(dir, "raft", file)
					require.NoError(t, os.WriteFile(name, []byte("{\"node\": \"n1\", \"index\": 7\n"), 0o600))
					corrupt(t, name, how)
				})
				a, err := agent.Open(c, agent.Deps{})
				if what == "missing" {
					require.NoError(t, err)
					require.NoError(t, a.Close())
					return
				}
				require.ErrorContains(t, err, file)
				require.ErrorContains(t, err, advice)
			})
		}
	}
}

// A node refuses to guess an id or a cluster that its files leave uncertain, and the error says what to do.
func TestAnUncertainNodeIDIsNotGuessed(t *testing.T) {
	t.Parallel()
	s := newWorld(t).stoppedNode()
	remove := func(dir string, names ...string) {
		for _, name := range names {
			require.NoError(t, os.Remove(filepath.Join(dir, name)))
		}
	}
	refuses := func(what string, wantParts []string, change func(dir string)) {
		t.Run(what, func(t *testing.T) {
			c := s.modifiedCopy(t, change)
			_, err := agent.Open(c, agent.Deps{})
			for _, text := range wantParts {
				require.ErrorContains(t, err, text)
			}
		})
	}
	writePeers := func(dir string, ids ...string) {
		text := "{"
		for i, id := range ids {
			text += fmt.Sprintf("%.*s%q: \"127.0.0.1:1\"", min(i, 1), ",", id)
		}
		require.NoError(t, os.WriteFile(filepath.Join(dir, "peers.json"), []byte(text+"}"), 0o600))
	}
	refuses("only the log names the node", []string{s.id, "logd members", "node-id", "move all of data_dir aside"}, func(dir string) {
		remove(dir, "node-id", "addrs.json", "promise", "peers.json", "raft/raft-state")
	})
	refuses("the node has replaced another with the same name", []string{s.id, "n1.00000000", "node-id"}, func(dir string) {
		remove(dir, "node-id", "addrs.json", "promise")
		writePeers(dir, s.id, "n1.00000000")
	})
	t.Run("without addrs.json, the promise gives the id", func(t *testing.T) {
		s.requireOpens(t, s.modifiedCopy(t, func(dir string) {
			remove(dir, "node-id", "addrs.json")
			writePeers(dir, s.id, "n1.00000000")
		}))
	})
	t.Run("without addrs.json and a promise, peers.json gives the id", func(t *testing.T) {
		s.requireOpens(t, s.modifiedCopy(t, func(dir string) {
			remove(dir, "node-id", "addrs.json", "promise")
			writePeers(dir, s.id, "n2.00000000")
		}))
	})
	t.Run("a node without state gets a new id if node-id is missing", func(t *testing.T) {
		w := newWorld(t)
		c := w.config("n1", 0)
		a, err := agent.Open(c, agent.Deps{})
		require.NoError(t, err)
		require.NoError(t, a.Close())
		remove(c.DataDir, "node-id")
		again, err := agent.Open(c, agent.Deps{})
		require.NoError(t, err)
		require.NotEqual(t, a.ID(), again.ID())
		require.NoError(t, again.Close())
	})
}

// A promise that is corrupt before the cluster began is neither forgotten nor guessed.
func TestAPromiseThatIsCorrupt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 2)
	a, err := agent.Open(c, agent.Deps{})
	require.NoError(t, err)
	require.NoError(t, a.Close())
	promise := func(cluster string) {
		store, err := bootstrap.Open(vfs.OS{}, c.DataDir)
		require.NoError(t, err)
		require.NoError(t, store.Make(bootstrap.Promise{Cluster: cluster, Initiator: a.ID(), Servers: []string{a.ID(), "n2.00000000"}}))
	}
	const uuid = "0f1e2d3c-4b5a-4978-8695-a4b3c2d1e0f1"
	promise(uuid)
	corrupt(t, filepath.Join(c.DataDir, "promise"), corruptions["zeros"])
	_, err = agent.Open(c, agent.Deps{})
	require.ErrorContains(t, err, "promise")
	require.ErrorContains(t, err, "move its data_dir aside")

	// Once it is bound to the cluster, the node does not need the promise. Either file gives the
	// cluster's uuid.
	require.NoError(t, datadir.WriteClusterID(vfs.OS{}, filepath.Join(c.DataDir, "raft"), uuid))
	a, err = agent.Open(c, agent.Deps{})
	require.NoError(t, err)
	require.NoError(t, a.Close())
	promise(uuid)
	corrupt(t, filepath.Join(c.DataDir, "raft/cluster-id"), corruptions["empty"])
	a, err = agent.Open(c, agent.Deps{})
	require.NoError(t, err)
	require.Equal(t, uuid, a.View().ClusterID)
	require.NoError(t, a.Close())

	require.NoError(t, os.Remove(filepath.Join(c.DataDir, "promise")))
	corrupt(t, filepath.Join(c.DataDir, "raft/cluster-id"), corruptions["empty"])
	_, err = agent.Open(c, agent.Deps{})
	require.ErrorContains(t, err, "cluster-id")
	require.ErrorContains(t, err, "move all of data_dir aside")
}

func TestANodeThatWasKilledInItsFirstStartStarts(t *testing.T) {
	t.Parallel()
	c := newWorld(t).config("n1", 3)
	newestFirst := []string{"log/*", "log", "raft-state", "checkpoints", "raft.lock"}
	for n := range len(newestFirst) + 1 {
		for _, pattern := range newestFirst[:n] {
			names, err := filepath.Glob(filepath.Join(c.DataDir, "raft", pattern))
			require.NoError(t, err)
			require.NotEmpty(t, names, pattern)
			for _, name := range names {
				require.NoError(t, os.RemoveAll(name))
			}
		}
		a, err := agent.Open(c, agent.Deps{Logger: hclog.NewNullLogger()})
		require.NoError(t, err, "without %v", newestFirst[:n])
		require.NoError(t, a.Close())
	}
}
