package offline_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/vfs"
)

// No node writes formats 1 and 2, so these tests use the samples of the releases, or store entries themselves.

// unpackSample returns a disk with the files of a release's archive whose names have a prefix.
func unpackSample(t *testing.T, archive, prefix string) *memfs.FS {
	file, err := os.Open("../../../test/promises/released/data/" + archive + ".tar.gz")
	require.NoError(t, err)
	defer file.Close()
	unzipped, err := gzip.NewReader(file)
	require.NoError(t, err)
	files := tar.NewReader(unzipped)
	fs := memfs.New()
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return fs
		}
		require.NoError(t, err)
		if !strings.HasPrefix(header.Name, prefix) {
			continue
		}
		data, err := io.ReadAll(files)
		require.NoError(t, err)
		require.NoError(t, fs.MkdirAll(path.Dir("/"+header.Name)))
		require.NoError(t, vfs.WriteFileAtomic(fs, "/"+header.Name, data))
		if header.Name == prefix {
			return fs
		}
	}
}

// legacyLog writes the data of a single server in an older format.
type legacyLog struct {
	t       *testing.T
	fs      *memfs.FS
	store   *raftstore.Store
	m       *machine.Machine
	config  raft.Configuration
	records map[record.Offset]string
}

func newLegacyLog(t *testing.T) *legacyLog {
	l := &legacyLog{t: t, fs: memfs.New(), m: machine.New(), records: map[record.Offset]string{}}
	id, err := datadir.LoadNodeID(l.fs, home, "n1")
	require.NoError(t, err)
	l.config.Servers = []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}
	l.store, err = raftstore.Open(raftstore.Options{FS: l.fs, Dir: home + "/raft", SegmentBytes: 16 << 10, OnFatal: func(err error) { t.Error(err) }})
	require.NoError(t, err)
	require.NoError(t, l.store.SetTerm(1))
	require.NoError(t, datadir.WriteClusterID(l.fs, home+"/raft", oldCluster))
	require.NoError(t, vfs.WriteFileAtomic(l.fs, path.Join(home, datadir.AddrsFile), fmt.Appendf(nil, `{"id": %q}`, id)))
	return l
}

func (l *legacyLog) commit(typ raft.LogType, data []byte) {
	index := l.m.Applied + 1
	require.NoError(l.t, l.store.StoreLog(&raft.Log{Index: index, Term: 1, Type: typ, Data: data, AppendedAt: time.Now()}))
	var result machine.Result
	_, err := l.m.Apply(index, 1, typ == raft.LogConfiguration, data, &result)
	require.NoError(l.t, err)
	l.store.Log().SetCommitted(index)
	require.NoError(l.t, l.store.Log().Publish(result.Accepted))
}

// produce commits entries with two records each.
func (l *legacyLog) produce(entries int) {
	for range entries {
		part := record.Part{Topic: record.DefaultTopic, Count: 2}
		for i := range record.Offset(part.Count) {
			offset := record.Offset(l.m.Next) + i
			rec, err := proto.Marshal(&logv1.Record{Value: fmt.Append(nil, "old ", offset), Timestamp: 1})
			require.NoError(l.t, err)
			part.Records = record.AppendToBatch(part.Records, rec)
			l.records[offset] = string(rec)
		}
		b := entry.Batch{Legacy: true, Count: part.Count, Timestamp: time.Now().UnixNano(), Parts: []record.Part{part}}
		l.commit(raft.LogCommand, entry.AppendParts(entry.BeginData(nil, 1), &b))
	}
}

// fill writes a whole log. It begins in format 1, and ends in the given format.
func (l *legacyLog) fill(format int) {
	l.commit(raft.LogConfiguration, raft.EncodeConfiguration(l.config))
	l.commit(raft.LogCommand, entry.BindCluster(oldCluster))
	l.produce(3)
	if format == entry.FormatTopics {
		l.commit(raft.LogCommand, entry.SetLimits(entry.Limits{Max: 100, PerMinute: 100}))
	}
	l.produce(3)
	require.Equal(l.t, format, l.m.Format())
}

func (l *legacyLog) end() *history {
	require.NoError(l.t, l.store.Close())
	contents := topicContents{name: record.DefaultTopic, next: record.Offset(l.m.Next), records: l.records}
	h := &history{fs: l.fs, topics: map[uint64]topicContents{record.DefaultTopicID: contents}}
	h.readLog(l.t)
	for i := range h.indexed { // format 1 has no links
		h.indexed[i].Link.Topic = record.DefaultTopicID
		h.indexed[i].Link.Offset = h.indexed[i].FirstOffset
	}
	return h
}

func storedFormat(t *testing.T, fs vfs.FS) int {
	o := open(t, fs)
	defer o.Close()
	next, err := o.NextStart()
	require.NoError(t, err)
	state, err := o.State(next.Last)
	require.NoError(t, err)
	return state.Format
}

func importBackup(t *testing.T, backup io.Reader) *memfs.FS {
	fs := memfs.New()
	_, err := offline.Import{FS: fs, Home: home, Dir: datadir.Subdir, Name: "n1", Cluster: newCluster, SegmentBytes: 1 << 20}.Run(backup)
	require.NoError(t, err)
	require.Equal(t, entry.NewestFormat, storedFormat(t, fs))
	return fs
}

// rebuildAndPack returns the server of a rebuilt cluster, once it has switched the format and packed its whole log.
func rebuildAndPack(t *testing.T, fs *memfs.FS) *server {
	o := open(t, fs)
	task, err := o.PlanRebuild(newCluster)
	require.NoError(t, err)
	require.NoError(t, o.Rebuild(task))
	require.NoError(t, o.Close())
	s := start(t, fs, func(c *replica.Config) { c.ID = task.NodeID })
	time.Sleep(2 * time.Second) // the leader aborts the transactions that were open, which appends their outcomes
	s.Packer().FlushSoon()
	time.Sleep(2 * time.Minute) // if the log starts late, flushes fail until maintenance has noticed that
	require.Empty(t, s.Packer().Report().Failure)
	require.Equal(t, s.Topics().NextPosition(), s.Topics().View().Packed)
	return s
}

func countRecords(topics map[uint64]topicContents) (n uint64) {
	for _, c := range topics {
		n += uint64(len(c.records))
	}
	return n
}

// An import of the export, a salvage and a rebuild must all lead to the same records.
func TestReleasedNodesOfOlderFormats(t *testing.T) {
	for archive, format := range map[string]int{"v0.1.0": entry.FormatLog, "topics/v0.2.0": entry.FormatTopics} {
		t.Run(archive, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				fs := unpackSample(t, archive, "data/")
				require.Equal(t, format, storedFormat(t, fs))
				requireIntact(t, fs)

				var backup bytes.Buffer
				o := open(t, fs)
				x, err := o.Export(&backup, offline.Selection{To: math.MaxUint64}, nil)
				require.NoError(t, err)
				require.NoError(t, o.Close())
				imported := start(t, importBackup(t, &backup), nil)
				want := imported.contents()
				require.NotZero(t, x.Records)
				require.Equal(t, x.Records, countRecords(want))

				salvaged := fs.Kill()
				require.Empty(t, salvage(t, salvaged).Lost)
				require.Equal(t, entry.FormatTables, storedFormat(t, salvaged))

				for _, s := range []*server{start(t, salvaged, func(c *replica.Config) { c.ID = o.NodeID }), rebuildAndPack(t, fs)} {
					require.Equal(t, want, s.contents())
					require.Equal(t, imported.progress(), s.progress())
					s.stop()
					requireIntact(t, s.fs)
				}
			})
		})
	}
}

// The archive's README has the figures.
func TestAReleasedBackupImports(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		backup, err := vfs.ReadFile(unpackSample(t, "cluster/format-2", "backup.logd"), "/backup.logd")
		require.NoError(t, err)
		s := start(t, importBackup(t, bytes.NewReader(backup)), nil)
		require.EqualValues(t, 5472, countRecords(s.contents()))
		require.EqualValues(t, 112, s.progress()[record.Consumer{Topic: "orders", Name: "late"}])
	})
}

// The survivor has installed a checkpoint, but lacks the later entry by which retention has deleted the records before it.
func TestRebuildOfAnOlderNodeThatWasCatchingUp(t *testing.T) {
	for _, format := range []int{entry.FormatLog, entry.FormatTopics} {
		testutil.Bubble(t, func(t *testing.T) {
			leader := newLegacyLog(t)
			leader.fill(format)
			leader.end()
			l := newLegacyLog(t)
			l.m = leader.m
			in := l.store.NewSink(raftstore.Checkpoint{Index: l.m.Applied, Term: 1, Next: l.m.Next, Bytes: l.m.Bytes, Config: l.config, ConfigIndex: 1}, nil)
			require.NoError(t, l.m.Snapshot().Write(in))
			require.NoError(t, l.store.Install(in))
			l.produce(3)
			h := l.end()
			require.Equal(t, h.topics, rebuildAndPack(t, h.fs).contents())
		})
	}
}

func TestSalvageOfOlderFormats(t *testing.T) {
	for _, format := range []int{entry.FormatLog, entry.FormatTopics} {
		testutil.Bubble(t, func(t *testing.T) {
			l := newLegacyLog(t)
			l.fill(format)
			h := l.end()
			for _, f := range h.frames {
				fs := h.corrupted(t, f.zeroed())
				h.startAndCheck(t, fs, f.zeroed(), salvage(t, fs), nil)
			}
		})
	}
}
