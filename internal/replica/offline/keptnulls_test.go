package offline_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

var newestKeys = record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: tombstoneAge}

// stopWithOldNull returns a stopped server in format 4, in which ann has a null value at offset 1.
func stopWithOldNull(t *testing.T) *server {
	s := start(t, memfs.New(), inFormat(entry.FormatExtended))
	s.create("users", newestKeys)
	s.putUser("ann", false)
	s.putUser("ann", true)
	s.produce(record.DefaultTopic)
	s.stop()
	return s
}

// requireKept checks that the null values at the offsets outlast compaction, while a new one deletes its key.
func (s *server) requireKept(offsets ...record.Offset) {
	s.t.Helper()
	_, err := s.ReadIndex(s.t.Context())
	require.NoError(s.t, err)
	require.NoError(s.t, s.UpdateTopic(s.t.Context(), "users", newestKeys, newestKeys.NonZero())) // a salvage may have left a history
	s.putUser("new", true)
	last := s.users().Next
	s.putUser("last", false)
	s.compactUsers(3 * tombstoneAge)
	require.Equal(s.t, append(slices.Clone(offsets), last), s.userOffsets())
}

func exportVersion(t *testing.T, fs *memfs.FS) uint32 {
	o := open(t, fs)
	defer o.Close()
	var file bytes.Buffer
	_, err := o.Export(&file, offline.Selection{To: math.MaxUint64}, nil)
	require.NoError(t, err)
	return binary.LittleEndian.Uint32(file.Bytes()[8:])
}

func TestAnImportKeepsTheNullValuesOfEveryVersion(t *testing.T) {
	for version, topic := range map[uint32]export.Topic{3: {}, 4: {KafkaSettings: "segment.ms=1\n"}, 5: {HasTransactions: true}, 6: {KeepsNulls: true}} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				topic.Name, topic.ID, topic.Next, topic.Config = "users", 2, 4, newestKeys
				var file bytes.Buffer
				w, err := export.NewWriter(&file, export.NewHeader(oldCluster, []export.Topic{topic}))
				require.NoError(t, err)
				for offset, key := range []string{"ann", "bob", "bob", "eve"} {
					rec, err := proto.Marshal(&logv1.Record{Key: []byte(key), NullValue: true, Timestamp: 1})
					require.NoError(t, err)
					if offset == 2 {
						rec = record.Tombstone([]byte(key), 1)
					}
					b := export.Batch{Topic: "users", FirstOffset: record.Offset(offset), Count: 1, Timestamp: time.Now().UnixNano(), Records: record.AppendToBatch(nil, rec)}
					require.NoError(t, w.Batch(&b))
				}
				require.NoError(t, w.End())
				require.Equal(t, version, binary.LittleEndian.Uint32(file.Bytes()[8:]))
				start(t, importBackup(t, &file), nil).requireKept(0, 3)
			})
		})
	}
}

func TestABackupOfKeptNullValuesNeedsVersion6(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		migrated := start(t, stopWithOldNull(t).fs, nil)
		migrated.putUser("bob", true)
		imported := migrated.reimport()
		require.EqualValues(t, export.VersionKeptNulls, exportVersion(t, migrated.fs))
		again := imported.reimport()
		require.EqualValues(t, export.VersionKeptNulls, exportVersion(t, imported.fs))
		again.requireKept(1)
	})
}

func TestAnImportWithoutNullValuesKeepsNone(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), inFormat(entry.FormatExtended))
		s.create("users", newestKeys)
		s.putUser("ann", false)
		users := s.reimport().users()
		require.False(t, users.KeepsNulls(), "its backups and copies would need format 6")
	})
}

func TestARebuildAndASalvageKeepNullValues(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) { rebuildAndPack(t, stopWithOldNull(t).fs).requireKept(1) })
	testutil.Bubble(t, func(t *testing.T) {
		fs := stopWithOldNull(t).fs
		salvage(t, fs)
		start(t, fs, nil).requireKept(1)
	})
}

// The operator restores the setting that the salvage has replaced by a history.
func TestASalvageThatLosesAChangeInFormat4KeepsNullValues(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, stopWithOldNull(t).fs, inFormat(entry.FormatExtended))
		s.create("lost", record.TopicConfig{})
		s.produce(record.DefaultTopic)
		h := s.end(true, nil)
		fs := h.corrupted(t, h.lastFrame(t, "lost").zeroed())
		removeCheckpoints(t, fs)
		require.Equal(t, newestKeys, salvage(t, fs).Suspended["users"])
		start(t, fs, nil).reimport().requireKept(1)
	})
}

// removeCheckpoints makes a salvage replay the whole log.
func removeCheckpoints(t *testing.T, fs *memfs.FS) {
	names, err := fs.List(home + "/raft/checkpoints")
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, fs.Remove(home+"/raft/checkpoints/"+name))
	}
}

// The time of the erasure shows the salvage that a switch is lost, but not that it was a migration.
func TestASalvageThatLosesTheMigrationKeepsNullValues(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, stopWithOldNull(t).fs, nil)
		s.cannotPack.Set(true)
		s.erase(record.DefaultTopic, 0)
		s.produce(record.DefaultTopic)
		h := s.end(true, nil)
		fs := h.corrupted(t, h.lastFrame(t, fmt.Sprint("format ", entry.NewestFormat)).zeroed())
		removeCheckpoints(t, fs)
		require.NotEmpty(t, salvage(t, fs).Entries)
		require.Equal(t, entry.Format6, storedFormat(t, fs))
		start(t, fs, nil).requireKept(1)
	})
}
