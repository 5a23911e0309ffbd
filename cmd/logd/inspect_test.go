package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/vfs"
)

const inspectedCluster = "0f0e0d0c-0b0a-4908-8706-050403020100"

// runNode runs a single node on a data directory until the callback returns. If voters is not nil, the node bootstraps
// a cluster with them.
func runNode(t *testing.T, dataDir string, cluster string, voters []string, use func(r *replica.Replica)) string {
	t.Helper()
	id, err := datadir.LoadNodeID(vfs.OS{}, dataDir, "n1")
	require.NoError(t, err)
	r, err := replica.Open(replica.Config{
		ID: id, FS: vfs.OS{}, Dir: filepath.Join(dataDir, datadir.Subdir), SegmentBytes: 1 << 20, CheckpointBytes: 2 << 20, Heartbeat: 100 * time.Millisecond, ScrubRate: 1 << 20,
		FirstFormat: replica.Format,
		IsPassive:   true, // so the log ends with the test's last entry, however slow the machine is
		Dial:        func(context.Context, string) (net.Conn, error) { return nil, errors.New("alone") },
	})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	if voters != nil {
		require.NoError(t, r.Bootstrap(ctx, cluster, append([]string{id}, voters...)))
	}
	if len(voters) == 0 {
		require.Eventually(t, func() bool { return r.View().IsLeader }, testTimeout, time.Millisecond)
	}
	if use != nil {
		use(r)
	}
	cancel()
	require.NoError(t, <-ended)
	require.NoError(t, r.Close())
	return id
}

func produceTo(t *testing.T, r *replica.Replica, records ...*logv1.Record) {
	t.Helper()
	var b []byte
	for _, rec := range records {
		raw, err := proto.Marshal(rec)
		require.NoError(t, err)
		b = protowire.AppendBytes(b, raw)
	}
	p, err := r.Submit(replica.LegacyBatch(uint32(len(records)), b, records[0].GetTimestamp()))
	require.NoError(t, err)
	_, err = p.Wait(t.Context())
	require.NoError(t, err)
}

// stoppedNode returns a data directory with 30 records in it.
func stoppedNode(t *testing.T) (dataDir, id string) {
	t.Helper()
	dataDir = filepath.Join(t.TempDir(), "n1")
	id = runNode(t, dataDir, inspectedCluster, []string{}, func(r *replica.Replica) {
		for i := range int64(10) {
			produceTo(t, r,
				&logv1.Record{Value: fmt.Appendf(nil, "value %d", 3*i), Key: []byte("k"), Timestamp: i + 1},
				&logv1.Record{Value: []byte{0xff}, Timestamp: i + 1, Headers: []*logv1.Header{{Key: "h", Value: []byte("v")}}},
				&logv1.Record{Value: fmt.Appendf(nil, "value %d", 3*i+2), Timestamp: i + 1})
		}
		require.Eventually(t, func() bool { return r.Stats().Scrub.Passes > 0 }, time.Minute, time.Millisecond)
	})
	return dataDir, id
}

// readFiles returns the mode and content of each file below dir, by its relative path.
func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	return clitest.ReadFiles(t, dir, func(string) bool { return false })
}

func TestInspectIsReadOnly(t *testing.T) {
	dataDir, id := stoppedNode(t)
	before := readFiles(t, dataDir)

	var d inspect.Listing
	got := logd(t, "", "inspect", "list", "-format", "json", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &d))
	require.Equal(t, []string{id, inspectedCluster}, []string{d.NodeID, d.Cluster})
	require.Equal(t, uint64(30), d.NextStart.Next)
	require.Equal(t, d.NextStart.Last, d.NextStart.CommitKnown)
	require.Len(t, d.Segments, 1)
	require.Equal(t, d.NextStart.Last, d.Segments[0].Last)
	require.Empty(t, d.Damage)
	require.Equal(t, uint64(1), d.Scrub.Passes)
	got = logd(t, "", "inspect", "list", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Regexp(t, `Scrubs: 1, the newest finished 20`, got.stdout)
	require.Contains(t, got.stdout, id)
	require.Contains(t, got.stdout, "[0, 30)")

	got = logd(t, "", "inspect", "verify", dataDir)
	require.Equal(t, 0, got.code, got.stdout)
	require.Contains(t, got.stdout, "30 records")
	require.Contains(t, got.stdout, "0 corrupt ranges")

	got = logd(t, "", "inspect", "dump", "-offsets", "4-4", "-records", "-format", "json", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	var e inspect.Entry
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &e), got.stdout)
	require.Equal(t, "data", e.Type)
	require.Len(t, e.Batches, 1)
	require.Equal(t, record.Offset(3), *e.Batches[0].Offset)
	require.Equal(t, "accepted", e.Batches[0].Verdict)
	records := e.Batches[0].Records
	require.Len(t, records, 3)
	require.Equal(t, "value 3", records[0].Value.Text)
	require.Equal(t, "k", records[0].Key.Text)
	require.Equal(t, []byte{0xff}, records[1].Value.Base64)
	require.Equal(t, "h", records[1].Headers[0].Key)
	require.Equal(t, uint64(5), records[2].Offset)
	got = logd(t, "", "inspect", "dump", "-records", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Equal(t, 30, strings.Count(got.stdout, `"offset":`))
	require.Contains(t, got.stdout, "configuration")
	require.Contains(t, got.stdout, "cluster "+inspectedCluster)
	got = logd(t, "", "inspect", "dump", "-entries", "3-5", "-format", "json", dataDir)
	require.Equal(t, 3, strings.Count(got.stdout, "\n"))

	require.Equal(t, before, readFiles(t, dataDir))
}

func TestInspectReportsCorruption(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	segment := logFile(t, dataDir, "*.seg")
	f, err := os.OpenFile(segment, os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("damage"), 700)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	before := readFiles(t, dataDir)
	for _, args := range [][]string{{"verify", dataDir}, {"verify", "-format", "json", dataDir}} {
		got := logd(t, "", append([]string{"inspect"}, args...)...)
		require.Equal(t, 1, got.code)
		require.Contains(t, got.stdout, segment)
		require.Contains(t, got.stdout, "before peers have repaired it")
	}
	got := logd(t, "", "inspect", "dump", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "inspect verify")
	got = logd(t, "", "inspect", "export", "-o", filepath.Join(t.TempDir(), "x"), dataDir)
	require.Equal(t, 1, got.code)
	got = logd(t, "", "recover", "-yes", dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "would not start")
	require.Equal(t, before, readFiles(t, dataDir))
}

func TestInspectRequiresTheDirectoryOfAStoppedNode(t *testing.T) {
	dataDir := filepath.Join(t.TempDir(), "n1")
	runNode(t, dataDir, inspectedCluster, []string{}, func(*replica.Replica) {
		for _, args := range [][]string{
			{"inspect", "list"}, {"inspect", "dump"}, {"inspect", "verify"}, {"inspect", "export"}, {"recover", "-yes"},
		} {
			got := logd(t, "", append(args, dataDir)...)
			require.Equal(t, 1, got.code, args)
			require.Contains(t, got.stderr, "in use by a running node")
			got = logd(t, "", append(args, t.TempDir())...)
			require.Equal(t, 1, got.code, args)
			require.Contains(t, got.stderr, "not the data directory of a node")
			got = logd(t, "", args...)
			require.Equal(t, 2, got.code, args)
		}
	})
}

// Users easily confuse the data directory with the service's folder above it, or with raft inside it.
func TestInspectSuggestsTheDataDirectory(t *testing.T) {
	service := t.TempDir()
	data := filepath.Join(service, "data")
	require.NoError(t, os.MkdirAll(filepath.Join(data, "raft"), 0o700))
	for _, dir := range []string{service, filepath.Join(data, "raft"), data + "/raft/"} {
		got := logd(t, "", "inspect", "list", dir)
		require.Equal(t, 1, got.code)
		require.Contains(t, got.stderr, "Did you mean "+data+"?")
	}
}

func TestExportAndImportThroughFiles(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	file := filepath.Join(t.TempDir(), "backup.logd")
	got := logd(t, "", "inspect", "export", "-o", file, "-from", "2", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stderr, "[2, 30)")
	require.Equal(t, 1, logd(t, "", "inspect", "export", "-o", file, dataDir).code, "the output file exists already")
	require.Equal(t, 2, logd(t, "", "inspect", "import", "-i", file, t.TempDir()).code, "-name is missing")
	require.Equal(t, 1, logd(t, "", "inspect", "import", "-i", file, "-name", "n1", dataDir).code, "the data directory is not empty")

	saved, err := os.ReadFile(file)
	require.NoError(t, err)
	made := filepath.Join(t.TempDir(), "bad")
	require.NoError(t, os.WriteFile(file+".cut", saved[:len(saved)-1], 0o600))
	got = logd(t, "", "inspect", "import", "-i", file+".cut", "-name", "n1", made)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "incomplete or corrupt")
	require.NoDirExists(t, made, "import verifies a file before it creates the directory")

	require.Equal(t, 1, logd(t, string(saved[:len(saved)-1]), "inspect", "import", "-name", "n1", made).code)
	require.Contains(t, logd(t, "", "inspect", "export", "-o", file+".half", made).stderr, "import")
	require.NoFileExists(t, file+".half")

	made = filepath.Join(t.TempDir(), "m1")
	got = logd(t, string(saved), "inspect", "import", "-name", "n1", "-format", "json", made)
	require.Equal(t, 0, got.code, got.stderr)
	var s backup.Restored
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &s))
	require.Equal(t, []record.Offset{2, 30}, []record.Offset{s.First, s.Next})
	require.NotEqual(t, inspectedCluster, s.Cluster)
	want := logd(t, "", "inspect", "dump", "-records", dataDir)
	have := logd(t, "", "inspect", "dump", "-records", made)
	require.Equal(t, recordLines(want.stdout)[2:], recordLines(have.stdout))
	runNode(t, made, "", nil, func(r *replica.Replica) {
		require.Equal(t, uint64(2), r.Log().Lowest())
		produceTo(t, r, &logv1.Record{Value: []byte("after"), Timestamp: 99})
		require.Equal(t, uint64(31), r.Log().Visible())
	})
}

// recordLines returns the lines of a dump that show records.
func recordLines(dump string) (lines []string) {
	for l := range strings.Lines(dump) {
		l = strings.TrimSpace(l)
		if strings.HasPrefix(l, "{") {
			lines = append(lines, l)
		}
	}
	return lines
}

// logd recover prefers a survivor without corruption in old segments. A node does not read those segments when it starts,
// and the rebuilt cluster would have no other copy of them.
func TestRecoverPrefersAnIntactSurvivor(t *testing.T) {
	intact := filepath.Join(t.TempDir(), "n1")
	runNode(t, intact, inspectedCluster, []string{}, func(r *replica.Replica) {
		produceTo(t, r, &logv1.Record{Value: []byte("to be damaged")})
		for range 3 { // more would be packed
			produceTo(t, r, &logv1.Record{Value: make([]byte, 900<<10)})
		}
		require.Eventually(t, func() bool {
			found, _ := filepath.Glob(filepath.Join(intact, datadir.Subdir, "checkpoints", "*.ckp"))
			return found != nil
		}, testTimeout, time.Millisecond)
	})
	damaged := filepath.Join(t.TempDir(), "n1")
	require.NoError(t, os.CopyFS(damaged, os.DirFS(intact)))
	segments, err := filepath.Glob(filepath.Join(damaged, datadir.Subdir, "log", "*.seg"))
	require.NoError(t, err)
	first, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(segments[0], bytes.Replace(first, []byte("to be damaged"), []byte("to be DAMAGED"), 1), 0o600))

	got := logd(t, "", "recover", "-dry-run", "-compare", intact, damaged)
	require.Regexp(t, `(?s)\(this one\).* damaged: entry \d+ cannot be read.*has the most`, got.stdout, got.stderr)
	got = logd(t, "", "recover", "-yes", damaged)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "nothing was changed")
	require.Equal(t, 0, logd(t, "", "recover", "-yes", "-accept-damage", damaged).code)
}

func TestOfflineCommandsNameADivergedNode(t *testing.T) {
	healthy, _ := stoppedNode(t)
	diverged := filepath.Join(t.TempDir(), "n1")
	require.NoError(t, os.CopyFS(diverged, os.DirFS(healthy)))
	runNode(t, diverged, inspectedCluster, nil, func(r *replica.Replica) { produceTo(t, r, &logv1.Record{Value: []byte("more")}) })
	require.NoError(t, (&datadir.DivergenceError{Node: "n1", Votes: 2, Voters: 3}).Save(vfs.OS{}, filepath.Join(diverged, datadir.Subdir)))

	require.Regexp(t, `Diverged: .*differs from that of 2 of 3 voters`, logd(t, "", "inspect", "list", diverged).stdout)
	require.Contains(t, logd(t, "", "inspect", "export", diverged).stderr, "has diverged")
	require.NotContains(t, logd(t, "", "inspect", "export", healthy).stderr, "diverged")
	got := logd(t, "", "recover", "-dry-run", "-compare", diverged, healthy)
	require.Regexp(t, `\(this one\).*has the most\n.* diverged\n`, got.stdout, got.stderr)
}

func TestAnInterruptedRecoverIsRepeated(t *testing.T) {
	dataDir, _ := stoppedNode(t)
	o, err := offline.Open(vfs.OS{}, dataDir, datadir.Subdir)
	require.NoError(t, err)
	plan, err := o.PlanRebuild("22222222-0000-4000-8000-000000000002")
	require.NoError(t, err)
	require.NoError(t, o.Close())
	require.NoError(t, plan.Begin(vfs.OS{}, filepath.Join(dataDir, datadir.Subdir)))

	got := logd(t, "", "recover", "-yes", dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, "is cluster "+plan.Cluster)
}

func TestRecoverRebuildsOnlyAfterConfirmation(t *testing.T) {
	dataDir, id := stoppedNode(t)
	// The listing of another survivor, which has more entries.
	other := filepath.Join(t.TempDir(), "other.json")
	d := inspect.Listing{DataDir: "/elsewhere", NodeID: "n2.00000002", Cluster: inspectedCluster, NextStart: inspect.NextStart{Last: 1000, LastTerm: 99}}
	b, err := json.Marshal(d)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(other, b, 0o600))
	before := readFiles(t, dataDir)
	got := logd(t, "", "recover", "-dry-run", "-compare", other, dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	require.Regexp(t, `n2.00000002 .*has the most`, got.stdout)
	got = logd(t, "", "recover", "-dry-run", "-format", "json", "-compare", other, dataDir)
	require.Equal(t, 0, got.code, got.stderr)
	var plan rebuildResult
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &plan))
	require.Equal(t, []string{"", "has the most"}, []string{plan.Survivors[0].Says, plan.Survivors[1].Says})
	require.Equal(t, id, plan.NodeID)
	require.Equal(t, inspectedCluster, plan.FormerID)
	require.False(t, plan.Rebuilt)
	notAListing := filepath.Join(t.TempDir(), "plan.json")
	require.NoError(t, os.WriteFile(notAListing, []byte(got.stdout), 0o600))
	require.Contains(t, logd(t, "", "recover", "-dry-run", "-compare", notAListing, dataDir).stderr, "is not the output of")
	require.Equal(t, 2, logd(t, id+"\n", "recover", "-format", "json", dataDir).code, "-format json cannot ask for confirmation")
	got = logd(t, "no\n", "recover", "-compare", other, dataDir)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stdout, "Another survivor has more")
	require.Contains(t, got.stderr, "nothing was changed")
	require.Equal(t, before, readFiles(t, dataDir))

	got = logd(t, id+"\n", "recover", dataDir)
	require.Regexp(t, `(?s)to continue.*Next offsets: at least \d{15} .*Start the node`, got.stdout)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, "has the most")
	require.Contains(t, got.stdout, "==> Recovered")
	require.Equal(t, 0, logd(t, "", "inspect", "verify", dataDir).code)
	runNode(t, dataDir, "", nil, func(r *replica.Replica) {
		require.NotEqual(t, inspectedCluster, r.View().ClusterID)
		require.Equal(t, uint64(30), r.Log().Visible())
	})
}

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
		require.Contains(t, got.stdout, "; 1 corrupt ranges")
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
