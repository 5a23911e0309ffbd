package offline_test

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

var (
	cursor = record.Consumer{Topic: "audit", Name: "c"}
	queue  = record.Consumer{Topic: "jobs", Name: "q", Queue: true}
)

// history is a stopped server, and what it has served.
type history struct {
	fs       *memfs.FS
	topics   map[uint64]topicContents
	earlier  map[uint64]topicContents // before the last deletions
	progress map[record.Consumer]record.Offset
	frames   []frame
	indexed  []commitlog.OffsetRecord
}

type frame struct {
	index       uint64
	file        string
	at, size    int64
	description string // of a control entry
}

func (s *server) mixedLoad(rounds int) {
	for range rounds {
		s.produce("audit", "jobs", "state")
		s.produceRefused("audit")
		s.advance(cursor)
		s.work(queue, 1)
		s.produce("default", "raised")
	}
}

// useEverything creates topics and consumers in all ways, and raises an age. It packs the first half if it may wait.
func (s *server) useEverything(mayWait bool) (earlier map[uint64]topicContents) {
	ctx := s.t.Context()
	s.create("raised", record.TopicConfig{RetainAge: time.Hour})
	s.create("state", record.TopicConfig{Keys: record.KeysNewest})
	s.create("jobs", record.TopicConfig{RetainSize: 1 << 20, KeepUnfinished: true})
	s.mixedLoad(5)
	if mayWait {
		s.erase("audit", 1)
		s.erase("state", 2)
		time.Sleep(time.Minute)
	}
	s.create("empty", record.TopicConfig{})
	s.create("late", record.TopicConfig{Keys: record.KeysHistory})
	s.produce("once", "reborn")
	s.mixedLoad(3)
	require.NoError(s.t, s.UpdateTopic(ctx, "raised", record.TopicConfig{RetainAge: 720 * time.Hour}, record.SetsRetainAge))
	require.NoError(s.t, s.StartTopic(ctx, "started", 500))
	s.produce("late", "started")
	stale := s.advance(cursor)
	_, err := s.Consumers().Change(ctx, dispatch.Caller{}, cursor, dispatch.Change{Op: entry.Rewind})
	require.NoError(s.t, err)
	s.mixedLoad(3)
	require.Error(s.t, s.Consumers().Commit(ctx, catalog.CursorScope{Consumer: cursor}, stale))
	earlier = s.contents()
	s.cannotPack.Set(true)
	require.NoError(s.t, s.TrimTopic(ctx, "default", 0, 3))
	require.NoError(s.t, s.DeleteTopic(ctx, "reborn", 0))
	s.create("reborn", record.TopicConfig{})
	s.produce("reborn", "late")
	return earlier
}

// end stops or kills the server.
func (s *server) end(isKilled bool, earlier map[uint64]topicContents) *history {
	h := &history{fs: s.fs, earlier: earlier}
	if isKilled {
		h.fs = s.fs.Kill()
	}
	h.topics = s.contents()
	h.progress = s.progress()
	s.stop()
	h.readLog(s.t)
	return h
}

// readLog notes the frames and the offset index.
func (h *history) readLog(t *testing.T) {
	o := open(t, h.fs)
	defer o.Close()
	require.NoError(t, o.Entries(0, false, func(e *offline.Entry) error {
		h.frames = append(h.frames, frame{e.Index, logDir + e.Segment, e.Place, frameHeader + int64(len(e.Data)), e.Control})
		return nil
	}))
	require.NoError(t, o.Store.Log.OffsetRecords(func(r *commitlog.OffsetRecord) error {
		h.indexed = append(h.indexed, *r)
		return nil
	}))
}

const frameHeader = 48

// lastFrame returns the last control entry with the given text.
func (h *history) lastFrame(t *testing.T, text string) frame {
	for _, f := range slices.Backward(h.frames) {
		if strings.Contains(f.description, text) {
			return f
		}
	}
	require.FailNow(t, "no such entry", "%q in %v", text, h.frames)
	return frame{}
}

func open(t *testing.T, fs vfs.FS) *offline.Node {
	o, err := offline.Open(fs, home, datadir.Subdir)
	require.NoError(t, err)
	return o
}

// corruption flips one byte, or zeroes several.
type corruption struct {
	file     string
	at, size int64
}

func (f frame) zeroed() corruption { return corruption{f.file, f.at, f.size} }

// corrupted returns a copy of the disk.
func (h *history) corrupted(t *testing.T, c corruption) *memfs.FS {
	fs := h.fs.Kill()
	if c.size == 1 {
		require.NoError(t, fs.Corrupt(c.file, c.at, byte(c.at)|1))
		return fs
	}
	data, err := vfs.ReadFile(fs, c.file)
	require.NoError(t, err)
	clear(data[c.at:min(c.at+c.size, int64(len(data)))])
	require.NoError(t, vfs.WriteFileAtomic(fs, c.file, data))
	return fs
}

// isHit reports whether the corruption touches the records of the batch with an offset.
func (h *history) isHit(c corruption, topic uint64, offset record.Offset) bool {
	for _, r := range h.indexed {
		if r.Link.Topic == topic && uint64(offset)-r.Link.Offset < uint64(r.Count) {
			i := slices.IndexFunc(h.frames, func(f frame) bool { return f.index == r.Index })
			at := r.Place + frameHeader + int64(r.Pos)
			return i >= 0 && h.frames[i].file == c.file && at < c.at+c.size && c.at < at+int64(r.Len)
		}
	}
	return false
}

func trySalvage(o *offline.Node) (_ *offline.Salvage, kept string, _ error) {
	defer o.Close()
	s, err := o.Salvage(nil)
	if err != nil {
		return nil, "", err
	}
	task, err := o.PlanRebuildFrom(s, newCluster)
	if err != nil {
		return nil, "", err
	}
	return s, o.KeptDir(task), o.RebuildFrom(s, task, "report")
}

func salvage(t *testing.T, fs vfs.FS) *offline.Salvage {
	s, _, err := trySalvage(open(t, fs))
	require.NoError(t, err)
	return s
}

func requireIntact(t *testing.T, fs vfs.FS) {
	o := open(t, fs)
	defer o.Close()
	v, err := o.Verify(nil)
	require.NoError(t, err)
	require.NoError(t, v.Next.Refused)
	require.Empty(t, v.Findings)
	require.Empty(t, v.RebuildRisk)
}

func isListed(s *offline.Salvage, topic string, offset record.Offset) bool {
	return slices.ContainsFunc(s.Lost, func(l offline.Loss) bool { return l.Topic == topic && l.First <= offset && offset < l.Next })
}

// isReplaced reports whether compaction may remove a record.
func (c topicContents) isReplaced(offset record.Offset) bool {
	return c.config.Keys == record.KeysNewest && slices.ContainsFunc(slices.Collect(maps.Keys(c.records)), func(later record.Offset) bool {
		return later > offset && bytes.Equal(record.KeyField([]byte(c.records[later])), record.KeyField([]byte(c.records[offset])))
	})
}

// requireSaved checks that each record is unchanged at its offset, unless the corruption has hit it and the salvage lists it.
func (h *history) requireSaved(t *testing.T, c corruption, s *offline.Salvage, saved map[uint64]topicContents) {
	for id, want := range h.topics {
		got := saved[id]
		if len(want.records) == 0 {
			continue
		}
		require.Equal(t, want.next, got.next, want.name)
		require.True(t, got.name == want.name || slices.Contains(s.Unnamed, got.name), "%s is now %s", want.name, got.name)
		if s.Suspended == nil {
			require.Equal(t, want.config, got.config, want.name)
		} else {
			require.Equal(t, offline.SuspendedAge, got.config.RetainAge, want.name)
			require.NotEqual(t, record.KeysNewest, got.config.Keys, want.name)
		}
		for offset, rec := range want.records {
			now, exists := got.records[offset]
			switch {
			case want.isReplaced(offset) && (!exists || record.IsPlaceholder([]byte(now))):
			case record.IsPlaceholder([]byte(rec)):
				require.True(t, record.IsPlaceholder([]byte(now)), "the erased offset %d of %s is back", offset, want.name)
			case isListed(s, got.name, offset):
				require.True(t, h.isHit(c, id, offset), "offset %d of %s was intact", offset, want.name)
				require.True(t, !exists || now == string(record.Placeholder), "offset %d of %s", offset, want.name)
			default:
				require.Equal(t, rec, now, "offset %d of %s", offset, want.name)
			}
		}
	}
	for id, got := range saved {
		for offset, rec := range got.records {
			if _, exists := h.topics[id].records[offset]; !exists && !record.IsPlaceholder([]byte(rec)) {
				require.True(t, s.Suspended != nil || got.config.Keys == record.KeysNewest, "the deleted offset %d of %s is back", offset, got.name)
				require.Equal(t, h.earlier[id].records[offset], rec, "offset %d of %s", offset, got.name)
			}
		}
	}
}

// startAndCheck starts the salvaged server, and uses it.
func (h *history) startAndCheck(t *testing.T, fs *memfs.FS, c corruption, s *offline.Salvage, configure func(*replica.Config)) {
	server := start(t, fs, configure)
	h.requireSaved(t, c, s, server.contents())
	progress := server.progress()
	if s.Entries == nil {
		require.Equal(t, h.progress[cursor], progress[cursor])
		require.GreaterOrEqual(t, progress[queue], h.progress[queue])
	}
	if s.Suspended == nil { // otherwise its rewind may be lost
		require.LessOrEqual(t, progress[cursor], h.progress[cursor])
	}
	if _, exists := progress[queue]; exists && s.Recreated == nil {
		delivered := server.work(queue, 100)
		jobs, err := server.Topics().Find(queue.Topic)
		require.NoError(t, err)
		for offset := h.progress[queue]; offset < jobs.Next; offset++ {
			require.True(t, slices.Contains(delivered, offset) || isListed(s, queue.Topic, offset), "job %d is skipped", offset)
		}
	}
	server.produce("audit", "new")
	server.erase("new", 0) // the purge flushes, and rewrites the salvaged packs
	time.Sleep(5 * time.Second)
	v := server.Topics().View()
	require.Equal(t, v.Requested, v.Purged)
	server.stop()
	requireIntact(t, fs)
}
