package offline_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/commitlog"
)

// startCompressed returns a server whose log has four entries with frames for "text", and for the partitions of "wide".
func startCompressed(t *testing.T) *server {
	s := start(t, memfs.New(), nil)
	s.cannotPack.Set(true)
	s.create("text", record.TopicConfig{Compression: record.Zstd})
	s.create("wide", record.TopicConfig{Compression: record.Zstd, Partitions: 2, Keys: record.KeysHistory})
	for round := range 4 {
		p := record.Part{Topic: "text", Count: 20}
		for i := range p.Count {
			rec, err := proto.Marshal(&logv1.Record{Key: fmt.Append(nil, "k", i), Value: []byte(strings.Repeat(fmt.Sprint(round, " ", i), 400)), Timestamp: 1})
			require.NoError(t, err)
			p.Records = record.AppendToBatch(p.Records, rec)
		}
		spread := p
		spread.Topic = "wide"
		pending, err := s.Submit(replica.Batch{Parts: []record.Part{p, spread}, Count: 40, Timestamp: time.Now().UnixNano(), Client: replica.Client{ReadsLocations: true}})
		require.NoError(t, err)
		_, err = pending.Wait(t.Context())
		require.NoError(t, err)
	}
	s.produce("text")
	return s
}

func recordsByTopic(topics map[uint64]topicContents) map[string]map[record.Offset]string {
	all := map[string]map[record.Offset]string{}
	for _, t := range topics {
		if t.name != record.DefaultTopic {
			all[t.name] = t.records
		}
	}
	return all
}

func TestOfflineToolsDecodeFrames(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		h := startCompressed(t).end(true, nil)
		requireIntact(t, h.fs)
		o := open(t, h.fs)
		defer o.Close()
		dumped := map[string]map[record.Offset]string{"text": {}, "wide": {}, "wide:1": {}}
		require.NoError(t, o.Entries(0, false, func(e *offline.Entry) error {
			for _, b := range e.Batches {
				records, _ := testutil.Records[string](b.Records)
				for i, rec := range records {
					dumped[b.Topic][b.FirstOffset+record.Offset(i)] = rec
				}
			}
			return e.Err
		}))
		require.Equal(t, recordsByTopic(h.topics), dumped)
	})
	testutil.Bubble(t, func(t *testing.T) {
		s := startCompressed(t)
		s.erase("text", 25)
		want := recordsByTopic(s.contents())
		require.Equal(t, want, recordsByTopic(s.reimport().contents()))
	})
}

func TestASalvageLosesOnlyTheCorruptFrame(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		h := startCompressed(t).end(true, nil)
		compressed := slices.DeleteFunc(slices.Clone(h.indexed), func(r commitlog.OffsetRecord) bool { return r.Decoded == 0 })
		require.Len(t, compressed, 12)
		hit := compressed[4] // the second entry's piece for "wide"
		f := h.frames[slices.IndexFunc(h.frames, func(f frame) bool { return f.index == hit.Index })]
		inFrame := f.at + frameHeader + int64(hit.Pos) + 10
		for _, harm := range []struct {
			corruption
			losses int
		}{{corruption{f.file, f.at, frameHeader}, 0}, {corruption{f.file, inFrame, 20}, 1}, {corruption{f.file, inFrame, 1}, 1}} {
			fs := h.corrupted(t, harm.corruption)
			saved := salvage(t, fs)
			require.Len(t, saved.Lost, harm.losses)
			s := start(t, fs, nil)
			h.requireSaved(t, harm.corruption, saved, s.contents())
			s.stop()
		}
	})
}

func TestASalvageRepacksTheIntactFramesOfAPack(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := startCompressed(t)
		s.cannotPack.Set(false)
		s.erase("text", 25) // the purge packs the log
		require.Eventually(t, func() bool {
			v := s.Topics().View()
			return v.Purged > 0 && v.Purged == v.Requested
		}, time.Hour, time.Second)
		h := s.end(false, nil)

		const packDir = home + "/raft/packs/"
		names, err := h.fs.List(packDir)
		require.NoError(t, err)
		var c corruption
		for _, name := range names {
			info, err := h.fs.Stat(packDir + name)
			require.NoError(t, err)
			if strings.HasSuffix(name, ".pack") && info.Size/2 > c.at {
				c = corruption{packDir + name, info.Size / 2, 1}
			}
		}
		require.NotZero(t, c, "%v", names)
		fs := h.corrupted(t, c)
		saved := salvage(t, fs)
		requireIntact(t, fs)
		got := recordsByTopic(start(t, fs, nil).contents())
		kept := 0
		for topic, records := range recordsByTopic(h.topics) {
			for offset, rec := range records {
				if !isListed(saved, topic, offset) {
					require.Equal(t, rec, got[topic][offset], "offset %d of %s", offset, topic)
					kept++
				}
			}
		}
		require.GreaterOrEqual(t, kept, 100, "only one chunk is lost")
	})
}
