package offline_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// locations returns bytes in each segment's header, in the control entries, in the last entry, and in a sample of the others.
func (h *history) locations(random *rand.Rand, oneIn int) (all []corruption) {
	for i, f := range h.frames {
		if i == 0 || f.file != h.frames[i-1].file {
			all = append(all, corruption{f.file, random.Int64N(52), 1})
		}
		isLast := i == len(h.frames)-1
		if isLast || random.IntN(oneIn) == 0 {
			all = append(all, corruption{f.file, f.at + random.Int64N(frameHeader), 1})
		}
		if f.size > frameHeader && (isLast || f.description != "" || random.IntN(oneIn) == 0) {
			all = append(all, corruption{f.file, f.at + frameHeader + random.Int64N(f.size-frameHeader), 1})
		}
	}
	return all
}

// SALVAGE_SEED selects other locations. Seed 0 takes every entry.
func TestSalvageSweep(t *testing.T) {
	suite.Join(t, "heavy")
	seed := testutil.Seed(t, "SALVAGE_SEED", 1)
	oneIn := 16
	if seed == 0 {
		oneIn = 1
	}
	for i, kind := range []string{"young,stopped", "young,killed", "packed,stopped", "packed,killed", "checkpoints,stopped", "checkpoints,killed"} {
		var h *history
		testutil.Bubble(t, func(t *testing.T) {
			s := start(t, memfs.New(), func(c *replica.Config) {
				if strings.HasPrefix(kind, "checkpoints") {
					c.CheckpointEntries = 30
				}
			})
			h = s.end(strings.HasSuffix(kind, "killed"), s.useEverything(strings.HasPrefix(kind, "packed")))
		})
		isTried := map[corruption]bool{}
		for _, at := range h.locations(rand.New(rand.NewPCG(seed, uint64(i))), oneIn) {
			for _, size := range []int64{1, 512, 4096} {
				c := corruption{at.file, at.at / size * size, size}
				if !isTried[c] {
					isTried[c] = true
					t.Run(fmt.Sprintf("%s,%d@%d", kind, c.size, c.at), func(t *testing.T) {
						testutil.Bubble(t, func(t *testing.T) { h.corruptAndSalvage(t, c) })
					})
				}
			}
		}
	}
}

func (h *history) corruptAndSalvage(t *testing.T, c corruption) {
	time.Sleep(2 * time.Minute) // each bubble's clock begins anew
	fs := h.corrupted(t, c)
	server, refusal := tryStart(t, fs, nil)
	if refusal == nil {
		server.stop()
	} else {
		require.Contains(t, refusal.Error()+repair.Advice(refusal), "logd recover -accept-damage "+home)
	}
	o := open(t, fs)
	v, err := o.Verify(nil)
	require.NoError(t, err)
	if !o.NeedsSalvage(v) {
		require.NoError(t, refusal)
		require.NoError(t, o.Close())
		h.requireSaved(t, c, new(offline.Salvage), start(t, fs, nil).contents())
		return
	}
	original, err := vfs.ReadFile(fs, c.file)
	require.NoError(t, err)
	s, kept, err := trySalvage(o)
	require.NoError(t, err)
	copied, err := vfs.ReadFile(fs, kept+strings.TrimPrefix(c.file, home))
	require.NoError(t, err)
	require.Equal(t, original, copied)
	if c.size == 1 {
		require.Empty(t, s.Entries, "one byte costs at most the records of its part")
	}
	h.startAndCheck(t, fs, c, s, nil)
}

func youngHistory(t *testing.T) *history {
	s := start(t, memfs.New(), nil)
	return s.end(false, s.useEverything(false))
}

func TestALostRaiseOfAnAgeDeletesNothing(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		short := record.TopicConfig{RetainAge: time.Minute}
		s := start(t, memfs.New(), nil)
		s.produce("default") // it keeps the log from starting later
		s.create("raised", short)
		s.create("short", short)
		s.produce("raised", "short")
		require.NoError(t, s.UpdateTopic(t.Context(), "raised", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
		earlier := s.contents()
		time.Sleep(2 * time.Minute)
		h := s.end(false, earlier)
		h.lastFrame(t, "floors")
		c := h.lastFrame(t, "set topic raised").zeroed()
		fs := h.corrupted(t, c)
		saved := salvage(t, fs)
		require.Equal(t, short, saved.Suspended["raised"])
		s = start(t, fs, func(c *replica.Config) { c.Retain.Age = time.Minute })
		time.Sleep(10 * time.Minute)
		h.requireSaved(t, c, saved, s.contents())
	})
}

// The erasure is not purged, so the log still has its record.
func TestAnErasureSurvivesCorruption(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), nil)
		s.cannotPack.Set(true)
		s.create("audit", record.TopicConfig{})
		s.produce("audit")
		s.erase("audit", 1)
		s.produce("audit")
		h := s.end(true, nil)
		erasure := h.lastFrame(t, "erase")
		all := []corruption{h.lastFrame(t, "create topic").zeroed()}
		for at := range erasure.size {
			all = append(all, corruption{erasure.file, erasure.at + at, 1})
		}
		for _, c := range all {
			fs := h.corrupted(t, c)
			saved := salvage(t, fs)
			s := start(t, fs, nil)
			h.requireSaved(t, c, saved, s.contents())
			s.stop()
		}
	})
}

// Each entry after the last checkpoint is lost in turn, while the packs that it has replaced are gone.
func TestSalvageFindsThePacksOfLostSwaps(t *testing.T) {
	for _, hasBucket := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			store := buckettest.New("s3://b/p")
			configure := func(c *replica.Config) {
				c.FlushAge, c.SegmentBytes = 5*time.Second, 256<<10
				if hasBucket {
					c.Bucket = bucket.Config{Store: store, LocalBytes: 1, PointInterval: 5 * time.Second, DeleteDelay: 10 * time.Second}
				}
			}
			s := start(t, memfs.New(), configure)
			s.create("state", record.TopicConfig{Keys: record.KeysHistory})
			for range 2 {
				s.mixedLoad(6)
				time.Sleep(30 * time.Second)
			}
			earlier := s.contents()
			require.NoError(t, s.TrimTopic(t.Context(), "default", 0, 20))
			require.NoError(t, s.TrimTopic(t.Context(), "raised", 0, 24))
			require.NoError(t, s.UpdateTopic(t.Context(), "state", record.TopicConfig{Keys: record.KeysNewest}, record.SetsKeys))
			time.Sleep(3 * time.Minute)
			h, objects := s.end(false, earlier), store.Objects()
			hasLostSwaps := false
			for _, f := range h.frames {
				if f.index < h.lastFrame(t, "trim topic default").index {
					continue
				}
				t.Log(f.description)
				store = buckettest.New(store.URL())
				for name, data := range objects {
					store.Set(name, data)
				}
				fs := h.corrupted(t, f.zeroed())
				o := open(t, fs)
				if hasBucket {
					require.NoError(t, o.UseBucket(t.Context(), store, false))
				}
				saved, _, err := trySalvage(o)
				require.NoError(t, err)
				hasLostSwaps = hasLostSwaps || saved.HasLostSwaps
				h.startAndCheck(t, fs, f.zeroed(), saved, configure)
			}
			require.True(t, hasLostSwaps)
		})
	}
}

func TestConsumersKeepTheirProgressAfterTheirCreationIsLost(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		h := youngHistory(t)
		fs := h.corrupted(t, h.lastFrame(t, "queue").zeroed())
		require.Equal(t, []record.Consumer{queue}, salvage(t, fs).Recreated)
		require.Equal(t, h.progress, start(t, fs, nil).progress())
	})
}

// A power loss can cut the offset index.
func TestRecordsBeyondTheOffsetIndexAreListed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), nil)
		s.produce("default")
		s.create("lost", record.TopicConfig{})
		for range 3 {
			s.produce("default")
		}
		h := s.end(true, nil)
		h.fs = h.corrupted(t, corruption{logDir + h.indexed[2].File, h.indexed[2].FilePlace, 4096})
		fs := h.corrupted(t, h.lastFrame(t, "create topic").zeroed())
		saved := salvage(t, fs)
		require.Equal(t, map[string]uint64{"default": 4}, saved.Unproven)
		require.Equal(t, h.indexed[2].Index, saved.UnprovenFrom)
		require.Len(t, start(t, fs, nil).contents()[record.DefaultTopicID].records, 4)
	})
}

func TestExportOfACorruptLog(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), nil)
		h := s.end(false, s.useEverything(true))
		f := h.lastFrame(t, "set topic raised")
		c := corruption{f.file, f.at / 4096 * 4096, 4096}
		o := open(t, h.corrupted(t, c))
		defer o.Close()
		var file bytes.Buffer
		x, err := o.Export(&file, offline.Selection{To: math.MaxUint64, AcceptDamage: true}, nil)
		require.NoError(t, err)
		require.NotEmpty(t, x.Salvage.Lost)
		fs := memfs.New()
		_, err = offline.Import{FS: fs, Home: home, Dir: datadir.Subdir, Name: "n1", Cluster: newCluster, SegmentBytes: 1 << 20}.Run(&file)
		require.NoError(t, err)
		h.requireSaved(t, c, x.Salvage, start(t, fs, nil).contents())
	})
}

// After a power loss or a full disk at any operation, no server starts on half a salvage, and a second run finishes it.
func TestAnInterruptedSalvageIsRepeated(t *testing.T) {
	suite.Join(t, "heavy")
	testutil.Bubble(t, func(t *testing.T) {
		h := youngHistory(t)
		c := corruption{h.frames[0].file, 4096, 4096}
		base := h.corrupted(t, c)
		index, err := base.OpenReadWrite(logDir + h.indexed[0].File) // the machine has had time to write it
		require.NoError(t, err)
		require.NoError(t, index.Sync())
		require.NoError(t, index.Close())
		recorded := base.Kill().Record()
		want := salvage(t, recorded)
		finish := func(fs *memfs.FS) {
			s, err := tryStart(t, fs, nil)
			if err != nil {
				require.ErrorContains(t, err, "logd recover")
				require.Equal(t, want.Lost, salvage(t, fs).Lost)
				s = start(t, fs, nil)
			}
			h.requireSaved(t, c, want, s.contents())
			s.stop()
		}
		for n := range recorded.Ops() + 1 {
			finish(recorded.CrashAt(n, uint64(n)))
		}
		for n := int64(1); ; n++ {
			fs := base.Kill()
			full := faultfs.When(faultfs.All(faultfs.Is(faultfs.Write), faultfs.From(n)), faultfs.Fail(syscall.ENOSPC))
			_, _, err := trySalvage(open(t, faultfs.Wrap(fs, full)))
			finish(fs.Kill())
			if err == nil {
				return
			}
		}
	})
}

// The packs are intact, so two runs without an index lose nothing.
func TestSeveralRunsWithoutAnIndexKeepTheirRecords(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), nil)
		for range 2 {
			s.produce("audit", "jobs")
			_, err := s.Erase(t.Context(), "", manifest.Erase{}) // the purge leaves the records only in packs
			require.NoError(t, err)
			time.Sleep(time.Minute)
		}
		runs := s.Topics().View().Runs
		require.Len(t, runs, 2)
		h := s.end(false, nil)
		for _, run := range runs {
			require.NoError(t, h.fs.Remove(home+"/raft/packs/"+pack.Name(run.Index)))
		}
		o := open(t, h.fs)
		task, err := o.PlanRebuild(newCluster)
		require.NoError(t, err)
		require.NoError(t, o.Rebuild(task))
		require.NoError(t, o.Close())
		require.Equal(t, h.topics, start(t, h.fs, nil).contents())
	})
}

// Raft reads the last entry when it starts, even if a checkpoint covers it.
func TestACorruptLastEntryBelowACheckpointStopsTheServer(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), func(c *replica.Config) { c.CheckpointEntries = 1 })
		for range 3 {
			time.Sleep(time.Second)
			s.produce("default")
		}
		time.Sleep(10 * time.Millisecond)
		h := s.end(false, nil)
		last := h.frames[len(h.frames)-1]
		c := corruption{last.file, last.at + frameHeader, 1}
		_, refusal := tryStart(t, h.corrupted(t, c), nil)
		require.ErrorContains(t, refusal, "logd recover -accept-damage")
		h.corruptAndSalvage(t, c)
	})
}
