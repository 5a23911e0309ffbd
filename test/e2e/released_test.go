package e2e_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// Each release leaves an archive in releasedData. The archive has a node's data directory, and a file named "records"
// with the records that the release read from that directory.
const (
	releasedData = "../promises/released/data"
	recordsFile  = "records"

	// These archives each have the three nodes of a cluster.
	format1Cluster = releasedData + "/cluster/format-1.tar.gz"
	format2Cluster = releasedData + "/cluster/format-2.tar.gz"
	format3Cluster = releasedData + "/cluster/format-3.tar.gz"
	format4Cluster = releasedData + "/cluster/format-4.tar.gz"
	format5Cluster = releasedData + "/cluster/format-5.tar.gz"
	format6Cluster = releasedData + "/cluster/format-6.tar.gz"
)

// Data that a release has stored opens completely. Every record is unchanged, producers and request ids are known,
// the log accepts new records and topics, and a node that joins gets all of it.
func TestReleasedData(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	if release := os.Getenv("LOGD_TEST_RELEASE"); release != "" {
		writeReleaseArchive(t, filepath.Join(releasedData, release+".tar.gz"))
	}
	archives, err := filepath.Glob(filepath.Join(releasedData, "*.tar.gz"))
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
			n := w.Nodes[0]
			want := unpack(t, archive, n.DataDir)
			// The snapshot has addresses of processes that are gone. The other nodes are known from the log.
			require.NoError(t, os.Remove(filepath.Join(n.DataDir, "gossip.snapshot")))
			w.up()
			next := w.nextOffset("client")
			require.Equal(t, want[len(want)-1].GetOffset()+1, next)
			w.requireRecords(n, want)

			// A node that had forgotten the stored producer would accept only the sequence number 0.
			require.Equal(t, next, appendFixedBatch(t, w, 1).GetParts()[0].GetOffset())
			want = append(want, &logv1.Record{Offset: next, Value: []byte(sequencedValue)})
			sequenced := next
			next++
			repeated := produceWithRequestID(t, w, requestIDValue)
			require.Equal(t, requestIDValue, string(want[repeated-want[0].GetOffset()].GetValue()))

			for i := range uint64(100) {
				value := fmt.Sprintf("after the upgrade %d", i)
				offset := produceWithRequestID(t, w, value)
				require.Equal(t, next+i, offset)
				want = append(want, &logv1.Record{Offset: offset, Value: []byte(value)})
			}

			orders := w.loadOf(w.proxy, "orders", "audit")
			orders.more(100)
			orders.halt()
			require.Equal(t, repeated, produceWithRequestID(t, w, requestIDValue))
			again := appendFixedBatch(t, w, 1)
			require.True(t, again.GetDuplicate())
			require.Equal(t, sequenced, again.GetParts()[0].GetOffset())
			require.Equal(t, next+100, produceWithRequestID(t, w, "beside topics"))
			want = append(want, &logv1.Record{Offset: next + 100, Value: []byte("beside topics")})
			w.restart(n, bin)
			w.requireRecords(n, want)

			joiner, err := w.AddNode(0)
			require.NoError(t, err)
			w.boot(joiner)
			require.NoError(t, w.NodeReady(w.ctx, joiner))
			w.requireRecords(joiner, want)
			orders.finish()
		})
	}
}

// The three nodes of a released cluster start on their data at new addresses, migrate it, and a fourth joins them. The
// archive has a directory for each node, and the records that the release read from them.
func TestReleasedCluster(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	w, dir := prepare(t, nil), t.TempDir()
	want := unpack(t, format1Cluster, dir)
	w.installDataDirs(dir)
	w.up()
	next := want[len(want)-1].GetOffset() + 1
	require.Equal(t, next, produceWithRequestID(t, w, "after the upgrade"))
	want = append(want, &logv1.Record{Offset: next, Value: []byte("after the upgrade")})
	w.migrate("default")
	require.Equal(t, next, produceWithRequestID(t, w, "after the upgrade"), "request ids outlast the packing")

	joiner, err := w.AddNode(0)
	require.NoError(t, err)
	w.boot(joiner)
	require.NoError(t, w.NodeReady(w.ctx, joiner))
	for _, n := range w.Nodes {
		w.requireRecords(n, want)
	}
}

// installDataDirs moves dir/<node name> into place as each node's data directory, and removes the files that hold old
// addresses.
func (w *world) installDataDirs(dir string) {
	w.t.Helper()
	for _, n := range w.Nodes {
		require.NoError(w.t, os.RemoveAll(n.DataDir))
		require.NoError(w.t, os.Rename(filepath.Join(dir, n.Name), n.DataDir))
		for _, name := range []string{"addrs.json", "gossip.snapshot", "peers.json"} {
			require.NoError(w.t, os.Remove(filepath.Join(n.DataDir, name)))
		}
	}
}

// requireRecords requires that a node has these records, from the first that can be read to the last.
func (w *world) requireRecords(n *harness.Node, want []*logv1.Record) {
	w.t.Helper()
	next := want[len(want)-1].GetOffset() + 1
	offsets, err := logv1.NewLogClient(w.dial("client", n)).GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
	require.NoError(w.t, err)
	require.Equal(w.t, want[0].GetOffset(), offsets.GetLowest())
	got, err := harness.ReadTo(w.ctx, w.dial("client", n), offsets.GetLowest(), next)
	require.NoError(w.t, err)
	require.Len(w.t, got, len(want))
	for i, r := range want {
		if r.GetTimestamp() == 0 { // the leader's clock set it
			r.Timestamp = got[i].GetTimestamp()
		}
		require.True(w.t, proto.Equal(r, got[i]), "%s: want %v, got %v", n.Name, r, got[i])
	}
}

const (
	sequencedValue = "from a producer with a sequence"
	requestIDValue = "with a request id"
)

// appendFixedBatch sends a batch as a proxy does, the same every time for each sequence number.
func appendFixedBatch(t *testing.T, w *world, sequence uint64) *nodev1.AppendResponse {
	t.Helper()
	record, err := proto.Marshal(&logv1.Record{Value: []byte(sequencedValue)})
	require.NoError(t, err)
	ctx := metadata.AppendToOutgoingContext(w.ctx, "logd-original-principal", "somebody", "logd-locations", "true")
	s, err := nodev1.NewNodeClient(w.dial(w.proxy.Name, w.leader())).Append(ctx)
	require.NoError(t, err)
	require.NoError(t, s.Send(&nodev1.AppendRequest{
		ProducerId: bytes.Repeat([]byte{7}, 16), Epoch: 1, FirstSequence: sequence, Count: 1,
		Parts: []*nodev1.Part{{Topic: "default", Count: 1, Records: protowire.AppendBytes(nil, record)}},
	}))
	resp, err := s.Recv()
	require.NoError(t, err)
	require.NoError(t, s.CloseSend())
	return resp
}

// produceWithRequestID produces a value through the proxy under a request id of its own.
func produceWithRequestID(t *testing.T, w *world, value string) (offset uint64) {
	t.Helper()
	ctx := metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", value)
	offset, err := produce(ctx, w.naive(), value)
	require.NoError(t, err)
	return offset
}

// writeReleaseArchive makes an archive with the current programs. It has everything that a data directory can
// hold: a start that was moved, several segments, a checkpoint, changed configurations, producers, request ids,
// and records of every shape.
func writeReleaseArchive(t *testing.T, archive string) {
	w := prepare(t, nil, func(o *harness.Options) {
		o.Nodes = 1
		o.NodeConfig = "log { segment_size = \"64KiB\" }\nretain { size = \"1MiB\" }\n"
	})
	w.up()
	n := w.Nodes[0]
	other, err := w.AddNode(0)
	require.NoError(t, err)
	w.boot(other)
	require.NoError(t, w.NodeReady(w.ctx, other))
	w.removePeer(w.stats(other).GetNodeId())
	w.kill(other)

	log := logv1.NewLogClient(w.naive())
	produce := func(records ...*logv1.Record) {
		s, err := log.ProduceStream(w.ctx)
		require.NoError(t, err)
		for _, r := range records {
			require.NoError(t, s.Send(&logv1.ProduceRequest{Record: r}))
			_, err := s.Recv()
			require.NoError(t, err)
		}
		require.NoError(t, s.CloseSend())
	}
	// Produce until the node has taken a checkpoint and retention has moved the log's start.
	for !hasFile(n, "log/start") || !hasFile(n, "checkpoints/*") {
		produce(slices.Repeat([]*logv1.Record{{Value: bytes.Repeat([]byte("old "), 100)}}, 500)...)
	}
	appendFixedBatch(t, w, 0)
	produceWithRequestID(t, w, requestIDValue)
	produce(
		&logv1.Record{},
		&logv1.Record{Value: []byte("with a key"), Key: []byte{0, 0xff}},
		&logv1.Record{Key: []byte("a key alone")},
		&logv1.Record{Value: []byte("with headers"), Headers: []*logv1.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}, {Key: "ü", Value: []byte{0}}}},
		&logv1.Record{Value: []byte("with a time"), Timestamp: 1_000_000_007},
		&logv1.Record{Value: []byte("before 1970"), Timestamp: -1},
		&logv1.Record{Value: bytes.Repeat([]byte("large "), 50_000)},
	)
	records, err := harness.ReadTo(w.ctx, w.dial("client", n), w.stats(n).GetLowest(), w.nextOffset("client"))
	require.NoError(t, err)
	require.NoError(t, n.Stop(w.ctx))
	pack(t, archive, n.DataDir, records)
}

func hasFile(n *harness.Node, pattern string) bool {
	files, err := filepath.Glob(filepath.Join(n.DataDir, "raft", pattern))
	return err == nil && len(files) > 0
}

func pack(t *testing.T, archive, dir string, records []*logv1.Record) {
	t.Helper()
	var list bytes.Buffer
	for _, r := range records {
		_, err := protodelim.MarshalTo(&list, r)
		require.NoError(t, err)
	}
	files := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(files, recordsFile), list.Bytes(), 0o600))
	require.NoError(t, os.CopyFS(filepath.Join(files, "data"), os.DirFS(dir)))
	writeArchive(t, archive, files)
}

// writeArchive stores the files below dir, without their owners and times.
func writeArchive(t *testing.T, archive, dir string) {
	t.Helper()
	var out bytes.Buffer
	z, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	require.NoError(t, err)
	w := tar.NewWriter(z)
	add := func(name string, body []byte) {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(body))}))
		_, err := w.Write(body)
		require.NoError(t, err)
	}
	require.NoError(t, filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := os.ReadFile(path)
		name, _ := filepath.Rel(dir, path)
		add(filepath.ToSlash(name), body)
		return err
	}))
	require.NoError(t, w.Close())
	require.NoError(t, z.Close())
	require.NoError(t, os.MkdirAll(filepath.Dir(archive), 0o755))
	require.NoError(t, os.WriteFile(archive, out.Bytes(), 0o644))
}

// unpack replaces dir by the data directory of an archive, and returns the archive's records.
func unpack(t *testing.T, archive, dir string) (records []*logv1.Record) {
	t.Helper()
	files := extract(t, archive)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(filepath.Join(files, "data"), dir))
	body, err := os.ReadFile(filepath.Join(files, recordsFile))
	require.NoError(t, err)
	for list := bytes.NewReader(body); list.Len() > 0; {
		record := &logv1.Record{}
		require.NoError(t, protodelim.UnmarshalFrom(list, record))
		records = append(records, record)
	}
	require.NotEmpty(t, records)
	return records
}

// extract returns a temporary folder with the files of an archive.
func extract(t *testing.T, archive string) string {
	t.Helper()
	f, err := os.Open(archive)
	require.NoError(t, err)
	defer f.Close()
	z, err := gzip.NewReader(f)
	require.NoError(t, err)
	dir := t.TempDir()
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		require.NoError(t, err)
		if h.Typeflag == tar.TypeDir {
			continue
		}
		require.True(t, filepath.IsLocal(h.Name), h.Name)
		file := filepath.Join(dir, h.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
		out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o600)
		require.NoError(t, err)
		_, err = io.Copy(out, r)
		require.NoError(t, errors.Join(err, out.Close()))
	}
}
