package commitlog_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// newMixedLog returns a log of six batches without a topic, and then n entries over five topics.
func newMixedLog(t *testing.T, o commitlog.Options, n int) *topicLog {
	o.CacheBytes = 1
	l := newTopicLog(t, o, 1)
	for range 6 {
		l.write(0)
	}
	l.write(1, 2, 3, 4, 5)
	for range n - 1 {
		l.write(l.randomTopics()...)
	}
	return l
}

// unmapped returns fs without support for memory mapping. Reads through a mapping would see neither later corruption nor
// injected faults.
func unmapped(fs vfs.FS) vfs.FS { return struct{ vfs.FS }{fs} }

// openOn returns a copy of l whose log is opened on the given filesystem.
func (l *topicLog) openOn(fs vfs.FS) *topicLog {
	c := *l
	c.options.FS = fs
	c.Log = open(l.t, c.options)
	return &c
}

// files returns the paths of the log's files with that extension, in ascending order.
func (l *topicLog) files(ext string) (paths []string) {
	for _, name := range fileNames(l.t, l.options.FS, ext) {
		paths = append(paths, dir+"/"+name)
	}
	return paths
}

// findings inspects the offset index. Every record that verifies must be as it was published.
func (l *topicLog) findings() (found []commitlog.Finding) {
	n, err := commitlog.Inspect(l.options.FS, dir, func(f commitlog.Finding) { found = append(found, f) })
	require.NoError(l.t, err)
	defer n.Close()
	require.NoError(l.t, n.OffsetRecords(func(r *commitlog.OffsetRecord) error {
		require.True(l.t, slices.Contains(l.batches, r.Applied))
		return nil
	}))
	return found
}

// countRefusedReads starts a read at each retained batch of each topic, and returns how many reads fail with a
// *CorruptError. All other reads must return the right batches.
func (l *topicLog) countRefusedReads() (n int) {
	for topic, c := range l.heads {
		for want := l.batchesOf(topic); len(want) > 0; want = want[1:] {
			if want[0].FirstOffset < l.Lowest() {
				continue
			}
			got, err := l.ReadChain(c, want[0].Link.Offset, 40, nil)
			if err != nil {
				require.ErrorAs(l.t, err, new(*commitlog.CorruptError))
				n++
			}
			for i := range got {
				require.Equal(l.t, l.asRead(want[i]), got[i])
			}
		}
	}
	return n
}

// repairAll repairs all corruption that the log knows.
func (l *topicLog) repairAll() {
	for _, d := range l.Damage() {
		_, err := l.Repair(l.entries[d.First-1:d.Last], l.Last())
		require.NoError(l.t, err)
	}
	for _, d := range l.DamagedOffsets() {
		require.NoError(l.t, l.RepairOffsets(d.First, l.batchesIn(d.First, d.Next)))
	}
}

// L9, L12, L15: a flipped bit never causes a wrong result. A read that is refused reports the corruption, and the repair
// restores exactly the original bytes.
func TestFlippedBitsAmongTopics(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	mem := memfs.New()
	intact := newMixedLog(t, smallOptions(mem), 8)
	stride := 1
	if testutil.Race { // one goroutine does all the work, so the detector gains nothing from more bytes
		stride = 7
	}
	for _, ext := range []string{".off", ".seg"} {
		refusals := 0
		for _, name := range intact.files(ext) {
			for byteOffset := 0; byteOffset < len(readFile(t, mem, name)); byteOffset += stride {
				what := fmt.Sprint(name, " at ", byteOffset)
				fs := mem.Kill()
				l := intact.openOn(unmapped(fs))
				require.NoError(t, fs.Corrupt(name, int64(byteOffset), 1<<(byteOffset%8)))
				if ext == ".off" {
					require.NotEmpty(t, l.findings(), what)
					restarted := intact.openOn(fs.Kill())
					require.NoError(t, restarted.Publish(l.batches), what)
					restarted.scrub()
					restarted.repairAll()
					require.Zero(t, restarted.countRefusedReads(), what)
				}
				if l.countRefusedReads() > 0 {
					refusals++
					require.Equal(t, 1, len(l.Damage())+len(l.DamagedOffsets()), what)
					l.repairAll()
					require.Zero(t, l.countRefusedReads(), what)
					require.Equal(t, readFile(t, mem, name), readFile(t, fs, name), what)
				}
			}
		}
		require.NotZero(t, refusals, ext)
	}
}

// L17: corruption must never raise the result of OffsetWithin or OffsetAt, since retention permanently deletes the records
// below that result on all nodes.
func TestCorruptionNeverRaisesASearchResult(t *testing.T) {
	mem := memfs.New()
	intact := newMixedLog(t, smallOptions(mem), 40)
	searches := func(l *topicLog) (responses []uint64) {
		for limit := int64(1); limit < l.Stats().Bytes; limit += l.options.SegmentBytes {
			responses = append(responses, l.OffsetWithin(limit))
		}
		for _, b := range l.batches {
			responses = append(responses, l.OffsetAt(b.Timestamp))
		}
		return responses
	}
	want, lowered, files := searches(intact.openOn(mem.Kill())), 0, intact.files(".off")
	try := func(name string, byteOffset int, data []byte) {
		fs := mem.Kill()
		l := intact.openOn(unmapped(fs))
		for i, was := range readFile(t, mem, name)[byteOffset:][:len(data)] {
			require.NoError(t, fs.Corrupt(name, int64(byteOffset+i), was^data[i]))
		}
		for i, b := range l.batches {
			if got, err := l.FindTime(b.Timestamp); err == nil {
				require.Equal(t, want[len(want)-len(l.batches)+i], got, "%s at %d", name, byteOffset)
			}
		}
		for i, got := range searches(l) {
			require.LessOrEqual(t, got, want[i], "%s at %d", name, byteOffset)
			if got < want[i] {
				lowered++
				require.NotEmpty(t, l.DamagedOffsets(), "the search must report the damage, or no repair would unblock retention")
			}
		}
	}
	for _, name := range files {
		for data, byteOffset := readFile(t, mem, name), 0; byteOffset < len(data); byteOffset += 52 {
			try(name, byteOffset, []byte{data[byteOffset] ^ 1})
		}
	}
	for _, name := range files[2 : len(files)-1] { // two intact records of an old or a new file land in the wrong file
		for _, from := range []string{files[2], files[len(files)-2]} {
			for byteOffset := 104; byteOffset < 4*104; byteOffset += 104 {
				try(name, byteOffset, readFile(t, mem, from)[104:3*104])
			}
		}
	}
	require.NotZero(t, lowered)
}

// withCorruptedOffsets returns a log of 18 entries whose start is at index, and whose first offset file is corrupt.
func withCorruptedOffsets(t *testing.T, index uint64) *topicLog {
	mem := memfs.New()
	l := newMixedLog(t, smallOptions(mem), 12)
	require.NoError(t, l.SetStart(l.startAt(index)))
	l.reopen()
	require.NoError(t, mem.Corrupt(l.files(".off")[0], 120, 1))
	return l
}

// A rewind reopens a file whose corruption lies below the start. The caller can replay only from the start on.
func TestARewindNeverEndsTheIndexBelowTheStart(t *testing.T) {
	for index := uint64(1); index < 12; index++ {
		l := withCorruptedOffsets(t, index)
		require.NoError(t, l.Rewind(l.Start().Offset), index)
		require.NoError(t, l.Publish(l.batches))
		l.requireIntact()
		l.reopen()
		l.requireIntact()
	}
}

// misdirectSkipPointers points each skip pointer of an offset file at the preceding batch, whatever its topic is. The
// checksums stay valid.
func misdirectSkipPointers(t *testing.T, mem *memfs.FS, name string) {
	const skipAt, checksumAt, recordBytes = 80, 100, 104
	was := readFile(t, mem, name)
	if !bytes.HasPrefix(was, []byte("LOGDOFF2")) {
		return
	}
	data, le := bytes.Clone(was), binary.LittleEndian
	for r := range slices.Chunk(data[recordBytes:], recordBytes) {
		if le.Uint64(r[skipAt:]) != 0 {
			le.PutUint64(r[skipAt:], le.Uint64(r))
			le.PutUint32(r[checksumAt:], crc32.Checksum(r[:checksumAt], crc32.MakeTable(crc32.Castagnoli)))
		}
	}
	for i := range data {
		require.NoError(t, mem.Corrupt(name, int64(i), was[i]^data[i]))
	}
}

// L15: reads succeed despite a wrong skip pointer. The reads, the scrub and an inspection each report the pointer.
func TestAWrongSkipPointerIsCaught(t *testing.T) {
	mem := memfs.New()
	l := newMixedLog(t, smallOptions(mem), 30)
	l.reopen()
	for _, name := range l.files(".off") {
		misdirectSkipPointers(t, mem, name)
	}
	l.reopen()
	require.Zero(t, l.countRefusedReads())
	require.NotEmpty(t, l.DamagedOffsets())
	require.Contains(t, l.findings()[0].What, "no earlier batch of its topic")

	l.reopen()
	l.write(1, 2, 3, 4) // seals the last file with wrong pointers
	l.scrub()
	require.NotEmpty(t, l.DamagedOffsets())
	l.repairAll()
	l.requireIntact()
}

// L15: a wrong link with a valid checksum is reported as corruption, and never makes a read return other records.
func TestAWrongLinkIsCorruption(t *testing.T) {
	for name, breakLink := range map[string]func(l *topicLog, b *commitlog.Applied){
		"another topic":    func(l *topicLog, b *commitlog.Applied) { b.Link.Previous = l.heads[2].End },
		"a batch left out": func(l *topicLog, b *commitlog.Applied) { b.Link.Previous = end(l.batchesOf(1)[0]) },
		"itself":           func(_ *topicLog, b *commitlog.Applied) { b.Link.Previous = end(*b) },
		"past the end":     func(_ *topicLog, b *commitlog.Applied) { b.Link.Previous = 1 << 60 },
		"no topic":         func(l *topicLog, b *commitlog.Applied) { b.Link.Previous = end(l.batches[0]) },
		"checksum":         func(_ *topicLog, b *commitlog.Applied) { b.Link.CRC++ },
		"other bytes":      func(_ *topicLog, b *commitlog.Applied) { b.Pos-- },
	} {
		t.Run(name, func(t *testing.T) {
			l := newMixedLog(t, smallOptions(memfs.New()), 8)
			e, bs := l.compose(1)
			wrong := bs[0]
			breakLink(l, &wrong)
			require.NoError(t, l.Append([]commitlog.Entry{e}))
			require.NoError(t, l.Publish([]commitlog.Applied{wrong}))
			l.write(1, 1, 1, 1, 1)
			require.NotZero(t, l.countRefusedReads())
			require.Len(t, l.DamagedOffsets(), 1)
			l.repairAll()
			l.requireIntact()
		})
	}
}

func TestAChainMustEndAtABatchOfItsTopic(t *testing.T) {
	l := newMixedLog(t, smallOptions(memfs.New()), 8)
	c := l.heads[1]
	c.End = l.heads[2].End
	_, err := l.ReadChain(c, c.Next-1, 1, nil)
	require.ErrorAs(t, err, new(*commitlog.CorruptError))
	c.End = l.next + 1
	_, _, err = l.SeekChain(c, 0)
	require.ErrorAs(t, err, new(*commitlog.OffsetGapError))
}

func TestPublishContinuesAfterCorruptedRecords(t *testing.T) {
	mem := memfs.New()
	l := newMixedLog(t, smallOptions(unmapped(mem)), 20)
	l.write(5, 5, 5, 5)
	for _, name := range l.files(".off") {
		for byteOffset := 110; byteOffset < len(readFile(t, mem, name)); byteOffset += 104 {
			require.NoError(t, mem.Corrupt(name, int64(byteOffset), 1))
		}
	}
	for range 20 {
		l.write(l.randomTopics()...)
	}
	require.NotZero(t, l.countRefusedReads())
	l.scrub()
	l.repairAll()
	l.requireIntact()
}

// The entries below the start are gone, so the repair has only the batches from there on.
func TestRepairOfAnOffsetFileThatBeginsBelowTheStart(t *testing.T) {
	for index := uint64(1); index < 12; index++ {
		l := withCorruptedOffsets(t, index)
		l.scrub()
		d := l.DamagedOffsets()[0]
		require.Equal(t, l.Start().Offset, d.First)
		require.ErrorAs(t, l.RepairOffsets(d.First, l.batchesIn(d.First, d.Next)[1:]), new(*commitlog.OffsetGapError))
		l.repairAll()
		l.requireIntact()
		require.Empty(t, l.findings())
		l.reopen()
		l.requireIntact()
		require.NoError(t, l.Rewind(d.First))
		require.Equal(t, index, l.Applied())
		require.NoError(t, l.Publish(l.batches))
		l.requireIntact()
	}
}

// An offset file may be sealed when all its batches are below the start. A repair could not replay those batches, and
// does not have to.
func TestCorruptionWhollyBelowTheStartIsIgnored(t *testing.T) {
	mem := memfs.New()
	l := newTopicLog(t, smallOptions(mem), 1)
	l.write(0, 0)
	require.NoError(t, l.SetStart(l.startAt(1)))
	l.write(1)
	require.NoError(t, mem.Corrupt(l.files(".off")[0], 60, 1))
	l.scrub()
	require.Empty(t, l.DamagedOffsets())
}

// The disk fills up at each operation in turn, while the offset index changes to the format with topic links.
func TestTopicsOnAFullDisk(t *testing.T) {
	for n := int64(1); n < 20; n++ {
		var full faultfs.Switch
		full.Set(true)
		mem := memfs.New()
		when := faultfs.All(full.On, faultfs.Is(faultfs.Create, faultfs.Write), faultfs.Name("*.off"), faultfs.From(n))
		l := newMixedLog(t, smallOptions(faultfs.Wrap(mem, faultfs.When(when, faultfs.Short(20, syscall.ENOSPC)))), 8)
		require.Zero(t, l.countRefusedReads())
		require.ErrorAs(t, l.SyncOffsets(), new(*commitlog.NoSpaceError))
		full.Set(false)
		require.NoError(t, l.SyncOffsets())
		l.openOn(mem.Crash(uint64(n))).requireIntact()
	}
}

func TestAnEmptyOffsetFileTakesTheFormatOfItsFirstBatch(t *testing.T) {
	l := newTopicLog(t, smallOptions(memfs.New()), 1)
	l.write(0)
	require.NoError(t, l.Rewind(0))
	l.batches, l.next = nil, 0
	l.write(1, 2)
	l.reopen()
	l.requireIntact()
}

func TestAFailedReadOfATopicIsNotCorruption(t *testing.T) {
	for _, pattern := range []string{"*.off", "*.free"} { // a new segment is opened as a spare
		var broken faultfs.Switch
		when := faultfs.All(broken.On, faultfs.Is(faultfs.Read), faultfs.Name(pattern))
		l := newMixedLog(t, smallOptions(unmapped(faultfs.Wrap(memfs.New(), faultfs.When(when, faultfs.Fail(syscall.EIO))))), 8)
		broken.Set(true)
		_, err := l.ReadChain(l.heads[2], 0, 100, nil)
		require.ErrorIs(t, err, syscall.EIO)
		broken.Set(false)
		l.requireIntact()
	}
}

func TestChecksumsAreVerified(t *testing.T) {
	mem := memfs.New()
	o := smallOptions(unmapped(mem))
	l := newMixedLog(t, o, 30)
	l.reopen()
	l.requireIntact()

	const firstTimestamp = 104 + 16 // only the checksum protects it
	require.NoError(t, mem.Corrupt(l.files(".off")[3], firstTimestamp, 1))
	require.NotZero(t, l.countRefusedReads())

	segment := l.files(".seg")[0]
	require.NoError(t, mem.Corrupt(segment, int64(bytes.LastIndex(readFile(t, mem, segment), l.entries[0].Data)), 1))
	_, err := l.Entry(1)
	require.ErrorContains(t, err, "payload checksum")
}
