package replica_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/test/exporttest"
)

// savedRecord is a record as an export has to keep it.
type savedRecord struct {
	topic  string
	offset record.Offset
	time   int64
	value  string
}

func savedRecords(t testing.TB, b export.Batch) (all []savedRecord) {
	for i, value := range recordsOf(t, commitlog.RecordBatch{Count: b.Count, Records: b.Records}) {
		all = append(all, savedRecord{b.Topic, b.FirstOffset + record.Offset(i), b.Timestamp, value})
	}
	return all
}

// stoppedTopics is a stopped node with its expected topics and records.
type stoppedTopics struct {
	fs      *memfs.FS
	id      string
	topics  []export.Topic
	records []savedRecord
}

// stopWithTopics returns a stopped node. It has legacy batches, refused parts, a topic that was deleted and created again,
// and an empty topic. The records before that deletion are packed. Topics without their own retention age keep no records
// below the given floor.
func stopWithTopics(t *testing.T, floor int) stoppedTopics {
	return stopWithTopicsIn(t, replica.Format, floor)
}

// stopWithTopicsIn can begin in format 1. The node then has records from before topics were enabled, and no packs.
func stopWithTopicsIn(t *testing.T, format, floor int) (s stoppedTopics) {
	c := newCluster(t, func(cfg *replica.Config) {
		cfg.SegmentBytes, cfg.CheckpointEntries, cfg.Dir = 4096, 8, "/data"
		cfg.FirstFormat = format
	})
	n := c.startNamed("n1")
	s.fs, s.id = n.fs, n.id
	c.bootstrap([]string{s.id})
	c.leader()

	var log []savedRecord // by position; a deleted topic's records have no topic
	next, now := map[string]record.Offset{}, time.Now().UnixNano()
	part := func(topic string) record.Part {
		values := numbered(len(log), len(log)+2)
		for _, v := range values {
			log = append(log, savedRecord{topic, next[topic], now, v})
			next[topic]++
		}
		return record.Part{Topic: topic, Count: 2, Records: replica.Framed(values...)}
	}
	submit := func(b replica.Batch) {
		b.Count, b.Timestamp = uint32(2*max(1, len(b.Parts))), now
		now++
		p, err := n.r.Submit(b)
		require.NoError(t, err)
		_, err = p.Wait(t.Context())
		require.NoError(t, err)
	}
	for range 3 {
		submit(replica.LegacyBatch(2, part("default").Records, 0))
	}
	if format == entry.FormatLog {
		require.NoError(t, n.r.SwitchTo(entry.FormatTopics))
	}
	ages := map[string]time.Duration{"aged": 100 * time.Hour, "empty": time.Hour}
	for name, age := range ages {
		require.NoError(t, n.r.CreateTopic(t.Context(), name, record.TopicConfig{RetainAge: age}, 0))
	}
	submit(replica.Batch{Parts: []record.Part{part("early"), part("gone")}})
	conflict := record.Part{Topic: "orders", Count: 2, Records: replica.Framed("no", "no"), Conditional: true, Expected: 999}
	for i := range 20 {
		submit(replica.Batch{Parts: []record.Part{part("aged"), conflict, part("orders"), {Count: 2, Refused: true}, part("back")}})
		submit(replica.LegacyBatch(2, part("default").Records, 0))
		if i != 10 {
			continue
		}
		for _, name := range []string{"gone", "back"} {
			require.NoError(t, n.r.DeleteTopic(t.Context(), name, 0))
			for j := range log {
				if log[j].topic == name {
					log[j].topic, next[name] = "", 0
				}
			}
		}
		require.NoError(t, n.r.CreateTopic(t.Context(), "back", record.TopicConfig{}, 0))
		time.Sleep(10 * time.Second) // the purge ends
	}
	require.NoError(t, n.r.SetLowest(t.Context(), record.Position(floor)))
	if err := n.r.Checkpoint(); !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		require.NoError(t, err)
	}
	submit(replica.Batch{Parts: []record.Part{part("orders")}})
	topics, err := n.r.Topics().List()
	require.NoError(t, err)
	require.NoError(t, n.stop())

	kept := map[string]record.Offset{}
	for position, r := range log {
		if r.topic != "" && (position >= floor || ages[r.topic] != 0) {
			s.records = append(s.records, r)
			kept[r.topic]++
		}
	}
	for i, name := range []string{"aged", "back", "default", "early", "empty", "orders"} {
		s.topics = append(s.topics, export.Topic{Name: name, First: next[name] - kept[name], Next: next[name], Config: record.TopicConfig{RetainAge: ages[name]}, ID: topics[i].ID})
	}
	return s
}

// recordsIn filters the saved records: it returns those of one topic with offsets in [from, to).
func (s stoppedTopics) recordsIn(topic string, from, to record.Offset) (all []savedRecord) {
	for _, r := range s.records {
		if r.topic == topic && from <= r.offset && r.offset < to {
			all = append(all, r)
		}
	}
	return all
}

// requireServed verifies the directory, starts a node in it, and compares each of its topics with s.
func (s stoppedTopics) requireServed(t *testing.T, fs *memfs.FS, id string) {
	o := inspect(t, fs)
	v, err := o.Verify(nil)
	require.NoError(t, err)
	require.Empty(t, v.Findings)
	stored, err := o.State(v.Next.Commit)
	require.NoError(t, err)
	listed := stored.Topics
	require.Len(t, listed, len(s.topics))
	require.NoError(t, o.Close())
	_, n := startAlone(t, fs, id)
	for i, want := range s.topics {
		l := listed[i]
		require.Equal(t, want, export.Topic{Name: l.Name, First: l.Lowest, Next: l.Next, Config: l.Config, ID: l.ID})
		topic, err := n.r.Topics().Find(want.Name)
		require.NoError(t, err)
		lowest, err := n.r.Topics().Records.Lowest(topic)
		require.NoError(t, err)
		require.Equal(t, want, export.Topic{Name: topic.Name, First: lowest, Next: topic.Next, Config: topic.Config, ID: topic.ID})
		for _, r := range s.recordsIn(want.Name, 0, want.Next) {
			got, err := n.r.Topics().Records.Read(topic, r.offset, 1, func(n int) []byte { return make([]byte, n) })
			require.NoError(t, err)
			b := got[0]
			require.Contains(t, savedRecords(t, export.Batch{Topic: r.topic, FirstOffset: b.First, Count: b.Count, Timestamp: b.Timestamp, Records: b.Records}), r)
		}
	}
}

func recordsOfExport(t *testing.T, file []byte) (all []savedRecord) {
	_, batches := exporttest.Read(t, bytes.NewReader(file))
	for _, b := range batches {
		all = append(all, savedRecords(t, b)...)
	}
	return all
}

func TestExportImportAndRebuildKeepTopics(t *testing.T) {
	t.Parallel()
	exportImportAndRebuild(t, replica.Format)
}

// The records from before topics have another index.
func TestExportImportAndRebuildKeepTopicsOfOlderFormats(t *testing.T) {
	t.Parallel()
	exportImportAndRebuild(t, entry.FormatLog)
}

func exportImportAndRebuild(t *testing.T, format int) {
	// The floor lies before the first topic was created, at that moment, inside a batch, and near the end of the log.
	for _, floor := range []int{3, 6, 53, 170} {
		t.Run(fmt.Sprint("floor ", floor), func(t *testing.T) {
			t.Parallel()
			testutil.Bubble(t, func(t *testing.T) {
				s := stopWithTopicsIn(t, format, floor)
				file, x := exportRange(t, s.fs, 0, math.MaxUint64)
				require.Equal(t, s.topics, x.Topics)
				require.Equal(t, s.records, recordsOfExport(t, file))
				target, im := importFile(t, file)
				again, _ := exportRange(t, target, 0, math.MaxUint64)
				require.Equal(t, s.records, recordsOfExport(t, again), "the order over all topics is kept")
				s.requireServed(t, target, im.NodeID)
				rebuildNode(t, s.fs)
				s.requireServed(t, s.fs, s.id)
			})
		})
	}
}

func TestExportOfOneTopicGoesAroundDamage(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := stopWithTopics(t, 53)
		try := func(topic string, from, to record.Offset, refusal string) {
			t.Helper()
			o := inspect(t, s.fs)
			var b bytes.Buffer
			_, err := o.Export(&b, offline.Selection{Topic: topic, From: from, To: to}, nil)
			require.NoError(t, o.Close())
			if refusal != "" {
				require.ErrorContains(t, err, refusal)
				return
			}
			require.NoError(t, err)
			require.Equal(t, s.recordsIn(topic, from, to), recordsOfExport(t, b.Bytes()))
		}
		try("back", 0, math.MaxUint64, "")
		try("back", 3, 7, "")
		try("orders", 11, 12, "")
		try("orders", 42, 42, "")
		try("orders", 10, 12, "the log has [11, 42)")
		try("gone", 0, math.MaxUint64, `no topic "gone"`)
		try("", 1, 2, "name one with -topic")

		o := inspect(t, s.fs)
		var damaged commitlog.Frame
		require.NoError(t, o.Entries(0, false, func(e *offline.Entry) error {
			if slices.ContainsFunc(e.Batches, func(b offline.Batch) bool { return b.Topic == "orders" && b.FirstOffset == 30 }) {
				damaged = *e.Frame
			}
			return nil
		}))
		require.NoError(t, o.Close())
		require.NoError(t, s.fs.Corrupt(path.Join("/data/log", path.Base(damaged.Segment)), damaged.Place+100, 1))
		try("", 0, math.MaxUint64, fmt.Sprintf("entry %d is corrupt", damaged.Index))
		try("orders", 0, 31, "is corrupt")
		try("orders", 0, 30, "")
		try("orders", 41, math.MaxUint64, "")
	})
}

func TestImportTakesMoreTopicsThanFormat2Holds(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		topics := make([]export.Topic, 12_000)
		for i := range topics {
			topics[i].Name = fmt.Sprintf("%0128d", i)
		}
		var b bytes.Buffer
		x, err := export.NewWriter(&b, export.NewHeader(testCluster, topics))
		require.NoError(t, err)
		require.NoError(t, x.End())
		made, err := offline.Import{FS: memfs.New(), Home: "/", Dir: "data", Name: "m1", Cluster: otherCluster}.Run(&b)
		require.NoError(t, err)
		require.Len(t, made.Topics, len(topics))
	})
}

func TestTopicsAreListedWithoutTheIndex(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := stopWithTopics(t, 53)
		names, err := s.fs.List("/data/log")
		require.NoError(t, err)
		for _, name := range names {
			if path.Ext(name) == ".off" {
				require.NoError(t, s.fs.Remove("/data/log/"+name))
			}
		}
		_, x := exportRange(t, s.fs, 0, math.MaxUint64)
		o := inspect(t, s.fs)
		stored, err := o.State(x.Commit)
		require.NoError(t, err)
		listed := stored.Topics
		for i, want := range s.topics {
			require.EqualValues(t, want.First, listed[i].Lowest, want.Name)
		}
	})
}
