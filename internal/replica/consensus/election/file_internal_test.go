package election

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

func TestPersistSyncsTheFrontiersOfAKilledProcess(t *testing.T) {
	open := func(fs *memfs.FS) *Frontiers { return Open(fs, "data", "n", hclog.NewNullLogger()) }
	fs, want := memfs.New(), raftstore.EntryID{Term: 2, Index: 10}
	require.NoError(t, fs.MkdirAll("data"))
	a := open(fs)
	a.Raise("a", want)
	_, err := a.file.write(a.encodeForFile)
	require.NoError(t, err)

	fs = fs.Kill().Record()
	stop := make(chan struct{})
	close(stop)
	open(fs).Persist(stop)
	for every := new(memfs.Every); every.Next(); {
		require.Equal(t, want, open(fs.CrashWith(fs.Ops(), every)).Of("a"))
	}
}

func TestPersistRepeatsAFailedSync(t *testing.T) {
	old, want := raftstore.EntryID{Term: 1, Index: 10}, raftstore.EntryID{Term: 1, Index: 5}
	for id, change := range map[string]func(*Frontiers){
		"peer": func(a *Frontiers) { a.Raise("peer", want) },
		"self": func(a *Frontiers) { a.Replaced(old, 2, want) },
	} {
		t.Run(id, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				fs := memfs.NewRecording()
				require.NoError(t, fs.MkdirAll("data"))
				var failing faultfs.Switch
				var log testutil.Log
				disk := faultfs.Wrap(fs, faultfs.When(faultfs.All(failing.On, faultfs.Is(faultfs.Sync)), faultfs.Fail(syscall.EIO)))
				a := Open(disk, "data", "self", hclog.New(&hclog.LoggerOptions{Output: &log}))
				var keep sync.WaitGroup
				keep.Go(func() { a.Persist(t.Context().Done()) })
				t.Cleanup(keep.Wait)
				a.Raise("self", old)
				time.Sleep(2 * syncPause)

				failing.Set(true)
				change(a)
				time.Sleep(5 * syncPause)
				failing.Set(false)
				time.Sleep(2 * syncPause)
				synctest.Wait()
				for every := new(memfs.Every); every.Next(); {
					got, _, err := readFile(fs.CrashWith(fs.Ops(), every), "data")
					require.NoError(t, err)
					require.Equal(t, want, got[id])
				}
				require.Len(t, log.With("cannot store which entries"), 1)
			})
		})
	}
}

func TestPersistWarnsOncePerOutage(t *testing.T) {
	for name, lastWrite := range map[string]time.Duration{"after a sync": 2 * syncPause, "before a sync": syncPause / 2} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				fs := memfs.New()
				require.NoError(t, fs.MkdirAll("data"))
				var failing faultfs.Switch
				var log testutil.Log
				disk := faultfs.Wrap(fs, faultfs.When(faultfs.All(failing.On, faultfs.Is(faultfs.Write)), faultfs.Fail(syscall.EIO)))
				a := Open(disk, "data", "self", hclog.New(&hclog.LoggerOptions{Output: &log}))
				var persist sync.WaitGroup
				persist.Go(func() { a.Persist(t.Context().Done()) })
				t.Cleanup(persist.Wait)
				for outage := 1; outage <= 2; outage++ {
					a.Raise("peer", raftstore.EntryID{Term: uint64(outage), Index: 1})
					time.Sleep(lastWrite)
					failing.Set(true)
					a.Raise("peer", raftstore.EntryID{Term: uint64(outage), Index: 2})
					time.Sleep(5 * syncPause)
					failing.Set(false)
					time.Sleep(2 * syncPause)
					require.Len(t, log.With("cannot store which entries"), outage)
				}
			})
		})
	}
}

// The frontiers take two sectors, so a power loss can tear a slot.
func TestSyncedFrontiersOutliveLaterWrites(t *testing.T) {
	for _, between := range []string{"nothing", "a kill", "a failed sync", "a short write", "a failed read"} {
		t.Run(between, func(t *testing.T) {
			fs := memfs.NewRecording()
			require.NoError(t, fs.MkdirAll("data"))
			var failing faultfs.Switch
			open := func() *Frontiers {
				return Open(faultfs.Wrap(fs, faultfs.When(failing.On, faultfs.Short(100, syscall.EIO))), "data", "n", hclog.NewNullLogger())
			}
			a, id := open(), func(node int) string { return fmt.Sprintf("%0100d", node) }
			write := func(index uint64) error {
				for node := range 7 {
					a.Raise(id(node), raftstore.EntryID{Term: 1, Index: index})
				}
				_, err := a.file.write(a.encodeForFile)
				return err
			}
			requireAtLeast := func(fs *memfs.FS, index uint64) {
				got, _, err := readFile(fs, "data")
				require.NoError(t, err)
				require.GreaterOrEqual(t, got[id(0)].Index, index)
			}
			require.NoError(t, write(1))
			require.NoError(t, a.file.sync())
			require.NoError(t, write(2))
			switch between {
			case "a kill", "a failed read":
				fs = fs.Kill().Record()
				failing.Set(between == "a failed read")
				a = open()
			case "a failed sync":
				failing.Set(true)
				require.Error(t, a.file.sync())
			case "a short write":
				failing.Set(true)
				require.Error(t, write(3))
				failing.Set(false)
				require.NoError(t, a.file.sync())
			}
			failing.Set(false)
			require.NoError(t, write(4))
			requireAtLeast(fs.Kill(), 4)
			for every := new(memfs.Every); every.Next(); {
				requireAtLeast(fs.CrashWith(fs.Ops(), every), 1)
			}
		})
	}
}
