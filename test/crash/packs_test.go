//go:build !race

package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/maphash"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/frametest"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/vfs"
)

// The leader is the only voter, so no peer can hide its losses. The follower fetches its packs.
const (
	leader = iota
	follower

	pairKeys   = 5
	settleTime = 8 * time.Second
)

var (
	pairIDs    = []string{"leader.00000001", "follower.00000002"}
	pairTopics = []string{"kept", "trimmed", "deleted", "keyed"}
	// erasedTexts begin two records of one erasure. The log has had the second one compressed.
	erasedTexts = []string{"<kept 7>", "<kept 80>"}
)

// stride returns the distance between the operations that a test tries. LOGD_FULL=1 tries all.
func stride(usual int) int {
	if os.Getenv("LOGD_FULL") != "" {
		return 1
	}
	return usual
}

// A node is killed, or loses power, after the filesystem operations of a switch of the format, flushes, fetches, a merge, rewrites, purges,
// indexing and compaction. Some of the records are compressed in the log.
func TestPacksSurviveEveryCrash(t *testing.T) {
	suite.Join(t, "heavy")
	forEachRole(t, func(t *testing.T, role int, mem *memfs.FS, stages []stage) {
		seed, seen := maphash.MakeSeed(), map[uint64]bool{}
		for i, s := range stages[1:] {
			for op := s.settled[role]; op > stages[i].settled[role]; op -= stride(17) {
				for _, left := range []*memfs.FS{mem.KillAt(op), mem.CrashAt(op, uint64(op)), mem.CrashAt(op, ^uint64(op))} {
					p := &pair{t: t, what: fmt.Sprintf("crash at operation %d, in %q", op, s.name)}
					allowed := []string{s.records}
					if op < s.returned[role] {
						allowed = append(allowed, stages[i].records)
					}
					if sum := left.Sum(seed) + uint64(2*i+len(allowed)); !seen[sum] {
						seen[sum] = true
						p.requireRecovery(role, left, &s, allowed...)
					}
				}
			}
		}
		t.Log(len(seen), "crash states checked")
	})
}

// S8: what a node has reported as purged does not come back. A disk may expose the sectors of a removed file, which is no
// fault of the purge.
func TestAPurgeSurvivesAPowerLoss(t *testing.T) {
	suite.Join(t, "heavy")
	forEachRole(t, func(t *testing.T, role int, mem *memfs.FS, stages []stage) {
		p, last := &pair{t: t}, len(stages)-1
		require.True(t, p.hasErasedText(mem.KillAt(stages[last-1].settled[role])))
		for seed := range uint64(30) {
			require.False(t, p.hasErasedText(mem.CrashWithZerosAt(stages[last].purged[role], seed)), "an erased record is back")
		}
	})
}

// One operation of the same work fails. A failure of the log may stop the node, but one of a pack must not.
func TestPacksSurviveEveryFailure(t *testing.T) {
	suite.Join(t, "heavy")
	changes := faultfs.Is(faultfs.Create, faultfs.MkdirAll, faultfs.Allocate, faultfs.Write, faultfs.Truncate, faultfs.Sync, faultfs.SyncDir, faultfs.Rename, faultfs.Remove)
	forEachRole(t, func(t *testing.T, role int, mem *memfs.FS, stages []stage) {
		failures := 0
		for _, s := range stages[1:] {
			for first, cause := range []error{syscall.EIO, syscall.ENOSPC} {
				for n := 1 + first*stride(47)/2; ; n += stride(47) {
					var failed atomic.Pointer[faultfs.Op]
					p, left := &pair{t: t}, mem.KillAt(s.returned[role])
					p.resume(role, &s, faultfs.Wrap(left, faultfs.When(faultfs.All(changes, faultfs.Nth(int64(n))), func(op faultfs.Op) (int, error) {
						failed.Store(&op)
						if op.Kind == faultfs.Sync {
							_ = left.MarkClean(op.Path) // as a kernel does; the file may have a new name
						}
						return op.Bytes / 2, cause
					})))
					<-time.After(settleTime)
					op, hasOpened := failed.Load(), p.nodes[role].Load() != nil
					p.what = fmt.Sprintf("%v at %v, in %q", cause, op, s.name)
					if op != nil && hasOpened && strings.Contains(op.Path, pack.Dir) {
						p.requireSettled(role, left, s.records)
					}
					p.stop()
					if op == nil {
						break
					}
					failures++
					p.requireRecovery(role, left.Crash(uint64(n)), &s, s.records)
				}
			}
		}
		t.Log(failures, "failures checked")
	})
}

// stage is a call, and the work on packs that follows it.
type stage struct {
	name                      string
	returned, purged, settled [2]int // how many operations each disk had done by then
	records                   string
	leaderDisk                *memfs.FS // in the end
}

func forEachRole(t *testing.T, check func(t *testing.T, role int, mem *memfs.FS, stages []stage)) {
	t.Parallel()
	for role, id := range pairIDs {
		t.Run(identity.NameOf(id), func(t *testing.T) {
			t.Parallel()
			testutil.Bubble(t, func(t *testing.T) {
				disks := [2]*memfs.FS{memfs.NewRecording(), memfs.NewRecording()}
				check(t, role, disks[role], recordStages(t, disks))
			})
		})
	}
}

func recordStages(t *testing.T, disks [2]*memfs.FS) (stages []stage) {
	const cluster = "5f0e0d0c-0b0a-4908-8706-050403020100"
	p, ctx := &pair{t: t}, t.Context()
	defer p.stop()
	p.start(leader, disks[leader])
	p.start(follower, disks[follower])
	l := p.nodes[leader].Load()
	require.NoError(t, l.Bootstrap(ctx, cluster, pairIDs[:1]))
	require.NoError(t, p.nodes[follower].Load().Bind(cluster))
	<-time.After(3 * time.Second)
	values := map[string][]string{}
	submit := func(parts ...record.Part) error {
		pending, err := l.Submit(replica.Batch{Timestamp: time.Now().UnixNano(), Count: uint32(len(parts)), Parts: parts})
		if err == nil {
			_, err = pending.Wait(ctx)
		}
		return err
	}
	produce := func(padding int) {
		var parts []record.Part
		for _, topic := range pairTopics {
			value := fmt.Appendf(nil, "<%s %d>", topic, len(values[topic]))
			for i := 0; i < 12 && topic == "trimmed"; i++ { // it gets packs of its own
				value = fmt.Appendf(value, "%s", sha256.Sum256(value))
			}
			if topic != "trimmed" {
				value = append(value, make([]byte, padding)...)
			}
			if topic == "keyed" {
				value, _ = proto.Marshal(&logv1.Record{Value: value, Key: []byte{byte(len(values[topic]) % pairKeys)}}) // bytes are never invalid
			}
			values[topic] = append(values[topic], string(value))
			parts = append(parts, record.Part{Topic: topic, Count: 1, Records: record.AppendToBatch(nil, value)})
		}
		require.NoError(t, submit(parts...))
	}
	add := func(name string, err error) {
		require.NoError(t, err, name)
		s := stage{name: name, returned: [2]int{disks[leader].Ops(), disks[follower].Ops()}, records: digest(values)}
		for range 2 * settleTime / (10 * time.Millisecond) {
			<-time.After(10 * time.Millisecond)
			for role := range disks {
				if k := p.nodes[role].Load().Packer(); s.purged[role] == 0 && k != nil && k.Status().Purged >= l.Topics().View().Requested {
					s.purged[role] = disks[role].Ops()
				}
			}
		}
		for role, mem := range disks {
			p.requireSettled(role, mem, s.records)
			s.settled[role] = mem.Ops()
		}
		s.leaderDisk = disks[leader].Kill()
		stages = append(stages, s)
	}
	for range 80 {
		produce(0)
	}
	add("join", l.AddNonvoter(ctx, pairIDs[follower]))
	add("switch the format", l.Upgrade(ctx))
	require.Greater(t, l.Topics().View().Runs[0].To, l.Stats().Next/2, "the first runs are merged")
	values["trimmed"] = values["trimmed"][70:]
	add("trim", l.TrimTopic(ctx, "trimmed", 0, 70))
	setCompression := func(topic string, c record.Compression) {
		require.NoError(t, l.UpdateTopic(ctx, topic, record.TopicConfig{Compression: c}, record.SetsCompression))
	}
	for _, topic := range pairTopics {
		setCompression(topic, record.Zstd)
	}
	produce(entry.MinCompressedBytes)
	for i, topic := range pairTopics {
		position := l.Stats().Next - record.Position(len(pairTopics)-i)
		require.Equal(t, topic != "trimmed", isCompressed(t, l, position), topic)
	}
	add("produce", nil)
	setCompression("keyed", record.NoCompression)
	setKeys := func(mode record.KeyMode) error {
		return l.UpdateTopic(ctx, "keyed", record.TopicConfig{Keys: mode, TombstoneAge: time.Second}, record.SetsKeys|record.SetsTombstoneAge)
	}
	add("index", setKeys(record.KeysHistory))
	values["keyed"] = slices.DeleteFunc(values["keyed"], func(rec string) bool { return keyOf(rec) == 1 })
	add("delete a key", submit(record.Part{Topic: "keyed", Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte{1}, 1))}))
	lost := l.Topics().Packs.Path(l.Topics().View().Runs[0].Keys)
	for _, disk := range disks { // if a power loss brought the file back, no swap would clean up after the interrupted task
		require.NoError(t, errors.Join(disk.Remove(lost), disk.SyncDir(path.Dir(lost))))
	}
	add("lose a key file", nil)
	values["keyed"] = values["keyed"][len(values["keyed"])-(pairKeys-1):]
	add("compact", setKeys(record.KeysNewest))
	delete(values, "deleted")
	add("delete", l.DeleteTopic(ctx, "deleted", 0))
	kept, err := l.Topics().Find("kept")
	require.NoError(t, err)
	values["kept"][7] = string(record.Placeholder)
	values["kept"][80] = string(record.Placeholder)
	_, err = l.Erase(ctx, "kept", manifest.Erase{Topic: kept.ID, Ranges: []manifest.Range{{From: 7, To: 8}, {From: 80, To: 81}}})
	add("erase", err)
	return stages
}

func digest(values map[string][]string) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, values)))
}

// pair is the two nodes. Either may be down.
type pair struct {
	t     *testing.T
	what  string // the fault, for messages
	nodes [2]atomic.Pointer[replica.Replica]
	err   error // of the last start
}

func (p *pair) start(role int, fsys vfs.FS) {
	var r *replica.Replica
	r, p.err = replica.Open(replica.Config{
		ID: pairIDs[role], FS: fsys, Dir: "data", SegmentBytes: 2048, ZeroAheadBytes: 512, Heartbeat: 500 * time.Millisecond, FlushAge: time.Second,
		Reserve: 3 << 38, // so near a memfs's free space that the node computes checkpoints, and keeps no packed segment
		Dial: func(context.Context, string) (net.Conn, error) {
			peer := p.nodes[1-role].Load()
			if peer == nil {
				return nil, syscall.ECONNREFUSED
			}
			near, far := net.Pipe()
			peer.Accept(far, identity.NameOf(pairIDs[role]))
			return near, nil
		},
		ReadIndex: func(ctx context.Context, _ string) (record.Position, error) {
			return p.nodes[leader].Load().ReadIndex(ctx)
		},
	})
	if p.err == nil {
		p.nodes[role].Store(r)
		go func() { _ = r.Run(context.Background()) }() // a node that has stopped does not settle
	}
}

// resume starts a node. A follower also gets the leader from the end of the stage.
func (p *pair) resume(role int, s *stage, fsys vfs.FS) {
	if role == follower {
		p.start(leader, s.leaderDisk.Kill())
	}
	p.start(role, fsys)
}

func (p *pair) stop() {
	for _, role := range []int{follower, leader} {
		if r := p.nodes[role].Swap(nil); r != nil {
			_ = r.Close() // it may report the injected failure
		}
	}
}

func (p *pair) requireRecovery(role int, left *memfs.FS, s *stage, allowed ...string) {
	for name, data := range p.files(left, pack.Dir) {
		require.True(p.t, strings.HasSuffix(name, vfs.TempSuffix) || strings.Contains(name, fmt.Sprintf("%x", sha256.Sum256(data))), "%s is torn: %s", name, p.what)
	}
	defer p.stop()
	p.resume(role, s, left)
	require.NoError(p.t, p.err, p.what)
	p.requireSettled(role, left, allowed...)
}

// requireSettled waits until the node has one of those sets of records, and no file that it does not need.
func (p *pair) requireSettled(role int, mem *memfs.FS, allowed ...string) {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	var fault string
	_ = wait.Poll(ctx, time.Second, func() (bool, error) {
		fault = p.unsettled(p.nodes[role].Load(), mem, allowed)
		return fault == "", nil
	})
	if fault != "" {
		p.stop()
		p.t.Fatalf("%s: %s", fault, p.what)
	}
}

func (p *pair) unsettled(r *replica.Replica, mem *memfs.FS, allowed []string) string {
	v, k := r.Topics().View(), r.Packer()
	if k == nil || !r.View().Ready || v.Head != p.nodes[leader].Load().Topics().View().Head {
		return "the node is not ready"
	}
	values := map[string][]string{}
	for _, name := range pairTopics {
		topic, err := r.Topics().Find(name)
		if err != nil {
			continue
		}
		at, err := r.Topics().Records.Lowest(topic)
		for err == nil && at < topic.Next {
			var batches []record.Batch
			batches, err = r.Topics().Records.Read(topic, at, 1<<16, func(n int) []byte { return make([]byte, n) })
			for _, b := range batches {
				got, _ := testutil.Records[string](b.Records)
				values[name], at = append(values[name], got...), b.Next()
			}
		}
		if err != nil {
			return "records are lost: " + err.Error()
		}
		if topic.HasKeys() && !hasIndex(r.Topics(), topic.ID, values[name]) {
			return "the index differs from the records"
		}
	}
	files, log := p.files(mem, pack.Dir), r.Log().Stats()
	for f := range v.Runs.Files {
		delete(files, pack.Name(f))
	}
	for name := range files {
		return name + " is left over"
	}
	for name := range p.files(mem, "checkpoints") {
		if strings.HasSuffix(name, vfs.TempSuffix) {
			return name + " is left over"
		}
	}
	switch {
	case !slices.Contains(allowed, digest(values)):
		return "records are lost or changed"
	case v.Packed < r.Stats().Next || log.Segments+log.Going > 2 || k.Measure().Reclaimable() > v.Runs.Size()/2:
		return fmt.Sprintf("packing has stopped at position %d, with %d segments", v.Packed, log.Segments)
	case k.Status().Purged < v.Requested || v.Urgent > 0 && p.hasErasedText(mem):
		return "the purge is unfinished"
	}
	return ""
}

func keyOf(rec string) byte { return record.KeyField([]byte(rec))[0] }

// hasIndex reports whether reads by key give exactly the topic's records. That also needs compaction to have finished.
func hasIndex(c *catalog.Catalog, id uint64, records []string) bool {
	for key := range byte(pairKeys) {
		page, err := c.Keys.ReadKey(id, catalog.KeyQuery{Key: []byte{key}, MaxRecords: 1000, MaxBytes: 1 << 20})
		want := slices.DeleteFunc(slices.Clone(records), func(rec string) bool { return keyOf(rec) != key })
		if err != nil || !slices.EqualFunc(page.Records, want, func(b record.Batch, rec string) bool { return slices.Equal(b.Records, testutil.Batch(rec)) }) {
			return false
		}
	}
	return true
}

// files returns the contents of a directory, by name.
func (p *pair) files(mem *memfs.FS, dir string) map[string][]byte {
	names, _ := mem.List(path.Join("data", dir)) // it may not exist yet
	files := map[string][]byte{}
	for _, name := range names {
		files[name], _ = vfs.ReadFile(mem, path.Join("data", dir, name)) // the node may be removing it
	}
	return files
}

func (p *pair) hasErasedText(mem *memfs.FS) bool {
	for _, dir := range []string{"log", pack.Dir} {
		for _, data := range p.files(mem, dir) {
			contents := string(frametest.Expand(data))
			if slices.ContainsFunc(erasedTexts, func(text string) bool { return strings.Contains(contents, text) }) {
				return true
			}
		}
	}
	return false
}
