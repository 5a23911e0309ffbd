package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// keepInLog keeps records in their segments: the leader packs nothing that retention deletes within an hour.
const keepInLog = "retain { age = \"50m\" }\n"

// startWithSmallSegments starts a cluster whose nodes have small segments and a small cache.
func startWithSmallSegments(t *testing.T) *world {
	t.Helper()
	w := prepare(t, nil, func(o *harness.Options) {
		o.NodeConfig = "log {\n  segment_size = \"64KiB\"\n  cache_size = \"1MiB\"\n}\n" + keepInLog
	})
	w.up()
	return w
}

// awaitRepaired waits until n has made at least one repair and has no damaged entries left.
func (w *world) awaitRepaired(n *harness.Node) {
	w.t.Helper()
	w.until(n.Name+" is repaired", func() error {
		if w.metric(n, "logd_replica_repairs_total") < 1 {
			return errors.New("not yet")
		}
		if left := w.stats(n).GetDamagedEntries(); left > 0 {
			return fmt.Errorf("%d entries are damaged", left)
		}
		return nil
	})
	require.NoError(w.t, w.NodeReady(w.ctx, n))
}

func requireSegments(t *testing.T, n *harness.Node) []string {
	names := segmentFiles(t, n)
	require.Greater(t, len(names), 3, "the node needs more than three segments")
	return names
}

// awaitSegments waits until every node's log has a few segments. How many records that
// takes depends on how they are batched.
func (tr *traffic) awaitSegments() {
	tr.w.t.Helper()
	for _, n := range tr.w.Nodes {
		for len(segmentFiles(tr.w.t, n)) <= 3 {
			tr.more(200)
		}
	}
}

func segmentFiles(t *testing.T, n *harness.Node) []string {
	names, err := filepath.Glob(filepath.Join(n.DataDir, "raft", "log", "*.seg"))
	require.NoError(t, err)
	slices.Sort(names)
	return names
}

// overwriteAt overwrites part of a file with b, starting at the given byte offset.
func overwriteAt(t *testing.T, name string, at int64, b []byte) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(b, at)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// Whatever happens to the files of one node while it is down, it comes back with the same data as the others.
// Producers and consumers do not notice. (P6)
func TestADamagedFollowerIsRepaired(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	damageFollowers(startWithSmallSegments(t).load())
}

func TestADamagedFollowerWithTopicsIsRepaired(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startWithSmallSegments(t)
	unnamed := w.load() // its first records are written before any named topic exists
	unnamed.more(200)
	named := w.loadOf(w.proxy, "orders", "audit", "payments", "clicks")
	damageFollowers(named)
	unnamed.halt()

	// A node that starts from a checkpoint finds the records before it only through its index.
	n := w.follower()
	w.forceCheckpoint(n, w.proxy)
	require.NoError(t, n.Kill())
	index, err := filepath.Glob(filepath.Join(n.DataDir, "raft", "log", "*.off"))
	require.NoError(t, err)
	require.NotEmpty(t, index)
	overwriteAt(t, index[0], 1024, bytes.Repeat([]byte{0xa5}, 1024))
	require.NoError(t, n.Start())
	require.NoError(t, w.NodeReady(w.ctx, n))
	w.logs(n.Process, "the offset index ends too early and is extended")
	named.finish()
	unnamed.finish()
}

// forceCheckpoint writes large records to a topic of their own through p, until n takes a checkpoint.
func (w *world) forceCheckpoint(n *harness.Node, p *harness.Proxy) {
	w.t.Helper()
	const taken = "logd_replica_checkpoints_total"
	conn := harness.InTopic(w.naiveTo(p), "bulk")
	for before := w.metric(n, taken); w.metric(n, taken) <= before; {
		_, err := harness.Produce(w.ctx, conn, 1_000_000, func(sent int) bool { return sent < 4 })
		require.NoError(w.t, err)
	}
}

// damageFollowers damages a follower in one way after another, and finishes tr.
func damageFollowers(tr *traffic) {
	t, w := tr.w.t, tr.w
	tr.awaitSegments()
	var stored uint64 // the index of an entry that the follower has stored before its kill
	for _, damage := range []struct {
		name string
		do   func(n *harness.Node)
	}{
		{"a bit in a sealed segment", func(n *harness.Node) {
			name := requireSegments(t, n)[0]
			b, err := os.ReadFile(name)
			require.NoError(t, err)
			overwriteAt(t, name, 1000, []byte{b[1000] ^ 16})
		}},
		{"zeroed pages", func(n *harness.Node) { overwriteAt(t, requireSegments(t, n)[1], 8192, make([]byte, 8192)) }},
		{"a truncated segment", func(n *harness.Node) { require.NoError(t, os.Truncate(requireSegments(t, n)[1], 12345)) }},
		{"two swapped segments", func(n *harness.Node) {
			names := requireSegments(t, n)
			require.NoError(t, os.Rename(names[0], names[0]+"x"))
			require.NoError(t, os.Rename(names[2], names[0]))
			require.NoError(t, os.Rename(names[0]+"x", names[2]))
		}},
		{"a truncated tail", func(n *harness.Node) {
			names := requireSegments(t, n)
			// The kill may have left a new segment without entries. Cutting only that one would lose nothing.
			for _, name := range slices.Backward(names) {
				require.NoError(t, os.Truncate(name, 100))
				if first, _, _ := strings.Cut(filepath.Base(name), "-"); first <= fmt.Sprintf("%020d", stored) {
					break
				}
			}
		}},
		{"the term and vote", func(n *harness.Node) {
			overwriteAt(t, filepath.Join(n.DataDir, "raft", "raft-state"), 0, make([]byte, 8192))
		}},
	} {
		n := w.follower()
		stored = w.stats(n).GetLastIndex()
		require.NoError(t, n.Kill())
		t.Logf("%s: %s", n.Name, damage.name)
		damage.do(n)
		tr.more(100)
		require.NoError(t, n.Process.Start())
		if damage.name == "two swapped segments" {
			// Each segment identifies itself, so the files get their names back without a peer.
			require.NoError(t, w.NodeReady(w.ctx, n))
		} else {
			w.awaitRepaired(n)
		}
		tr.more(100)
	}
	tr.finish()
}

// A leader whose disk corrupts a byte hands over leadership and repairs the damage. It never serves wrong data.
func TestADamagedLeaderHandsOverAndIsRepaired(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startWithSmallSegments(t)
	const marker = "a record that must never change"
	off, err := produce(w.ctx, w.naive(), marker)
	require.NoError(t, err)
	filler := strings.Repeat("x", 200<<10)
	for range 12 { // more than the cache holds
		_, err := produce(w.ctx, w.naive(), filler)
		require.NoError(t, err)
	}
	l := w.leader()
	require.Zero(t, w.metric(l, "logd_replica_damages_total"))
	flipped := false
	for _, name := range segmentFiles(t, l) {
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		if at := bytes.Index(b, []byte(marker)); at >= 0 {
			overwriteAt(t, name, int64(at), []byte{b[at] ^ 1})
			flipped = true
		}
	}
	require.True(t, flipped)
	naive := logv1.NewLogClient(w.naive())
	direct := logv1.NewLogClient(w.dial("client", l))
	refused := false
	w.until("the leader detects the damage", func() error {
		resp, err := direct.Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
		if err == nil {
			require.Equal(t, marker, string(resp.GetRecord().GetValue()))
		} else {
			require.Equal(t, codes.DataLoss, status.Code(err), err)
			refused = true
		}
		got, err := naive.Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
		require.NoError(t, err, "the proxy hides the damage from clients")
		require.Equal(t, marker, string(got.GetRecord().GetValue()))
		if w.metric(l, "logd_replica_damages_total") == 0 {
			return errors.New("not yet")
		}
		return nil
	})
	require.True(t, refused, "the leader refuses to serve the damaged record")
	w.awaitLeaderChange(l)
	w.awaitRepaired(l)
	resp, err := direct.Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
	require.NoError(t, err)
	require.Equal(t, marker, string(resp.GetRecord().GetValue()))
	require.NoError(t, w.CompareNodes(w.ctx, w.Nodes, "", off+13, nil))
}
