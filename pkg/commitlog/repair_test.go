package commitlog_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// openCorrupted opens a log that may be corrupt, and allows a quarantine.
func openCorrupted(fs vfs.FS, verified uint64) (*commitlog.Log, error) {
	o := smallOptions(fs)
	o.AllowDamage, o.VerifiedTo = true, verified
	return commitlog.Open(o)
}

// model is what a log should hold: the entries from start+1 on, all durable.
type model struct {
	start   commitlog.Start
	entries []commitlog.Entry
}

func (m *model) last() uint64 { return m.start.Index + uint64(len(m.entries)) }

func (m *model) slice(from, to uint64) []commitlog.Entry {
	from, to = max(from, m.start.Index+1), min(to, m.last())
	if from > to {
		return nil
	}
	return m.entries[from-m.start.Index-1 : to-m.start.Index]
}

// checkEntries checks that the log returns every entry as it was, or refuses it and knows that it
// is corrupt. It returns how many are corrupt.
func (m *model) checkEntries(l *commitlog.Log) (bad int, err error) {
	for _, want := range m.entries {
		got, err := l.Entry(want.Index)
		var c *commitlog.CorruptError
		switch {
		case errors.As(err, &c):
			bad++
			if !isCorrupted(l.Damage(), want.Index) {
				return bad, fmt.Errorf("entry %d is refused (%w), but not in %v", want.Index, err, l.Damage())
			}
		case err != nil:
			return bad, fmt.Errorf("entry %d: %w", want.Index, err)
		case !reflect.DeepEqual(got, want):
			return bad, fmt.Errorf("entry %d differs from the model", want.Index)
		}
	}
	return bad, nil
}

func isCorrupted(list []commitlog.Damage, index uint64) bool {
	for _, d := range list {
		if d.First <= index && index <= d.Last {
			return true
		}
	}
	return false
}

// repairLog repairs l with the model's entries, which stand in for a peer's. It drops a corrupt tail that follows the
// last entry.
func (m *model) repairLog(l *commitlog.Log, committed uint64) error {
	for range len(m.entries) + 2 {
		list := l.Damage()
		if len(list) == 0 {
			return nil
		}
		d := list[0]
		if d.Open && d.First > d.Last {
			if err := l.DropDamagedTail(d.First); err != nil {
				return err
			}
			continue
		}
		// Also pass the entries after the corruption, up to one whose term is known for sure.
		last := d.Last + 1
		for isCorrupted(list, last) && last < m.last() {
			last++
		}
		if _, err := l.Repair(m.slice(d.First, last), committed); err != nil {
			return fmt.Errorf("repair %v: %w", d, err)
		}
	}
	return fmt.Errorf("still damaged: %v", l.Damage())
}

// requireMatches checks that the log is exactly the model, also when it is reopened without AllowDamage.
func (m *model) requireMatches(t *testing.T, l *commitlog.Log, fs vfs.FS, what string) {
	t.Helper()
	require.False(t, l.Quarantined(), what)
	require.Equal(t, m.last(), l.Last(), what)
	bad, err := m.checkEntries(l)
	require.NoError(t, err, what)
	require.Zero(t, bad, what)
	require.NoError(t, l.Close(), what)
	l, err = commitlog.Open(smallOptions(fs))
	require.NoError(t, err, what)
	requireEntries(t, l, m.entries, what)
	next := entry(m.last()+1, 1<<30, 40, 3)
	require.NoError(t, l.Append([]commitlog.Entry{next}), what)
	got, err := l.Entry(next.Index)
	require.NoError(t, err, what)
	require.Equal(t, next, got, what)
	require.NoError(t, l.Close(), what)
}

// buildLog creates a log of a few segments, with rising terms and a cut in the middle.
func buildLog(t *testing.T, n uint64, size int) (*memfs.FS, *model) {
	t.Helper()
	mem, m := memfs.New(), &model{}
	l, err := commitlog.Open(smallOptions(mem))
	require.NoError(t, err)
	for i := uint64(1); i <= n; i++ {
		e := entry(i, 1+i/7, size+int(i%5)*8, 0)
		if i == n/2 { // other entries are appended here first, and cut
			require.NoError(t, l.Append([]commitlog.Entry{entry(i, 1+i/7, 33, 9), entry(i+1, 1+i/7, 44, 9)}))
			require.NoError(t, l.TruncateSuffix(i))
		}
		require.NoError(t, l.Append([]commitlog.Entry{e}))
		m.entries = append(m.entries, e)
	}
	require.NoError(t, l.Close())
	return mem, m
}

// L12: Open finds every flipped bit in every segment. The log does not serve the corrupt
// entry until it is repaired from a peer, and serves the others all the time.
func TestFlippedBitIsRepaired(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	mem, m := buildLog(t, 24, 50)
	names := segments(t, mem)
	require.Greater(t, len(names), 3)
	for i, proof := range []uint64{0, m.last()} { // by Log Matching, or as committed
		for _, name := range names {
			b, err := vfs.ReadFile(mem, dir+"/"+name)
			require.NoError(t, err)
			used := usedBytes(b)
			for byteOffset := i; byteOffset < used; byteOffset += 2 {
				if byteOffset > 256 && byteOffset%5 > 1 {
					continue // the frames are alike
				}
				fs := mem.Kill()
				require.NoError(t, fs.Corrupt(dir+"/"+name, int64(byteOffset), 1<<(byteOffset%8)))
				what := fmt.Sprintf("%s at %d", name, byteOffset)
				l, err := openCorrupted(fs, 0)
				require.NoError(t, err, what)
				require.Equal(t, m.last(), l.Last(), what)
				bad, err := m.checkEntries(l)
				require.NoError(t, err, what)
				require.LessOrEqual(t, bad, 1, what)
				if byteOffset >= 64 {
					require.Equal(t, 1, bad, what)
					require.True(t, l.Quarantined(), what)
					var refused *commitlog.DamagedError
					require.ErrorAs(t, l.Append([]commitlog.Entry{entry(m.last()+1, 99, 9, 0)}), &refused, what)
					require.ErrorAs(t, l.TruncateSuffix(m.last()), &refused, what)
				}
				require.NoError(t, m.repairLog(l, proof), what)
				m.requireMatches(t, l, fs, what)
			}
		}
	}
}

// L12: Repair replaces an entry only with one of the three proofs.
func TestRepairNeedsAProof(t *testing.T) {
	mem, m := buildLog(t, 24, 50)
	names := segments(t, mem)
	corruptedLog := func(t *testing.T, byteOffset int64) (*commitlog.Log, commitlog.Damage) {
		fs := mem.Kill()
		require.NoError(t, fs.Corrupt(dir+"/"+names[1], byteOffset, 1))
		l, err := openCorrupted(fs, 0)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, l.Close()) })
		require.Len(t, l.Damage(), 1)
		return l, l.Damage()[0]
	}
	requireRefused := func(t *testing.T, l *commitlog.Log, es []commitlog.Entry, committed uint64, why string, unproven bool) {
		t.Helper()
		before := l.Damage()
		n, err := l.Repair(es, committed)
		var proof *commitlog.ProofError
		require.ErrorAs(t, err, &proof)
		require.Contains(t, proof.Reason, why)
		require.Equal(t, unproven, proof.Unproven)
		require.Zero(t, n)
		require.Equal(t, before, l.Damage())
	}
	withChange := func(es []commitlog.Entry, i int, change func(e *commitlog.Entry)) []commitlog.Entry {
		es = append([]commitlog.Entry(nil), es...)
		change(&es[i])
		return es
	}
	t.Run("a payload", func(t *testing.T) {
		l, d := corruptedLog(t, 64+60)
		require.True(t, d.Pinned)
		require.Equal(t, d.First, d.Last)
		es := m.slice(d.First, d.Last)
		require.Equal(t, es[0].Term, d.Term)
		requireRefused(t, l, withChange(es, 0, func(e *commitlog.Entry) { e.Data = append([]byte("x"), e.Data[1:]...) }), 99, "does not match the frame header", false)
		requireRefused(t, l, withChange(es, 0, func(e *commitlog.Entry) { e.Term++ }), 99, "term", false)
		n, err := l.Repair(es, 0) // the local header is proof enough
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
		require.False(t, l.Quarantined())
	})
	t.Run("a header", func(t *testing.T) {
		l, d := corruptedLog(t, 64+9)
		require.False(t, d.Pinned)
		require.Equal(t, commitlog.Anchor{Index: d.First - 1, Term: m.slice(d.First-1, d.First-1)[0].Term, Known: true}, d.Before)
		require.Equal(t, commitlog.Anchor{Index: d.Last + 1, Term: m.slice(d.Last+1, d.Last+1)[0].Term, Known: true}, d.After)
		es := m.slice(d.First-1, d.Last+1)
		requireRefused(t, l, es[1:2], d.First-1, "nothing proves", true)
		requireRefused(t, l, withChange(es, 2, func(e *commitlog.Entry) { e.Term++ }), 99, "there and", false)
		requireRefused(t, l, withChange(es, 0, func(e *commitlog.Entry) { e.Term-- }), 99, "there and", false)
		requireRefused(t, l, withChange(es[1:2], 0, func(e *commitlog.Entry) { e.Term = d.Before.Term - 1 }), 99, "below its predecessor", false)
		requireRefused(t, l, withChange(es[1:2], 0, func(e *commitlog.Entry) { e.Term = d.After.Term + 1 }), 99, "above", false)
		requireRefused(t, l, withChange(es[1:], 0, func(e *commitlog.Entry) { e.Data = make([]byte, 200) }), 99, "but the corrupt range has", false)
		var gap *commitlog.GapError
		_, err := l.Repair([]commitlog.Entry{es[0], es[2]}, 99)
		require.ErrorAs(t, err, &gap)
		n, err := l.Repair(es[1:], 0) // includes the entry after the corruption, which is the proof
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
	})
	t.Run("a header, committed", func(t *testing.T) {
		l, d := corruptedLog(t, 64+9)
		n, err := l.Repair(m.slice(d.First, d.Last), d.Last)
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
	})
}

// Committed entries can be repaired piece by piece, however many they are.
func TestRepairInPieces(t *testing.T) {
	mem, m := buildLog(t, 60, 50)
	names := segments(t, mem)
	for _, gone := range [][]string{names[:2], names[2:4], names[len(names)-2:], names} {
		fs := mem.Kill()
		for _, n := range gone {
			require.NoError(t, fs.Remove(dir+"/"+n))
		}
		l, err := openCorrupted(fs, 0)
		require.NoError(t, err)
		require.Len(t, l.Damage(), 1)
		first, steps := l.Damage()[0].First, 0
		for len(l.Damage()) > 0 {
			d := l.Damage()[0]
			require.Equal(t, first, d.First)
			n, err := l.Repair(m.slice(d.First, min(d.Last, d.First+2)), d.First+1) // two of the three are committed
			require.NoError(t, err)
			if n > 2 { // the piece reaches the next intact local entry, which is also a proof
				require.Equal(t, d.Last, d.First+2)
			}
			first, steps = first+n, steps+1
			_, err = m.checkEntries(l)
			require.NoError(t, err)
		}
		require.Greater(t, steps, 3)
		m.requireMatches(t, l, fs, fmt.Sprint(gone))
	}
}

// DropDamagedTail drops a corrupt tail when the caller asks, but never entries that are known to be committed
// here.
func TestDropDamagedTail(t *testing.T) {
	mem, m := buildLog(t, 24, 50)
	names := segments(t, mem)
	last := dir + "/" + names[len(names)-1]
	end := int64(usedBytes(readFile(t, mem, last)))
	corruptedLog := func(t *testing.T, commit uint64) (*memfs.FS, *commitlog.Log) {
		fs := mem.Kill()
		require.NoError(t, fs.Corrupt(last, end-80, 1)) // the header of the last entry
		o := smallOptions(fs)
		o.AllowDamage, o.KnownCommit = true, commit
		l, err := commitlog.Open(o)
		require.NoError(t, err)
		require.Len(t, l.Damage(), 1)
		require.Equal(t, m.last(), l.Damage()[0].First)
		return fs, l
	}
	t.Run("committed", func(t *testing.T) {
		_, l := corruptedLog(t, m.last())
		defer l.Close()
		var committed *commitlog.CommittedError
		require.ErrorAs(t, l.DropDamagedTail(m.last()), &committed)
		require.True(t, l.Quarantined())
	})
	t.Run("not known to be committed", func(t *testing.T) {
		fs, l := corruptedLog(t, 0)
		require.NoError(t, l.DropDamagedTail(m.last()))
		(&model{entries: m.slice(1, m.last()-1)}).requireMatches(t, l, fs, "after dropping the tail")
	})
	t.Run("from an intact entry before the damage", func(t *testing.T) { // an uncommitted fork, with intact entries
		fs, l := corruptedLog(t, 0)
		from := m.last() - 5
		require.NoError(t, l.DropDamagedTail(from))
		(&model{entries: m.slice(1, from-1)}).requireMatches(t, l, fs, "after dropping the tail")
	})
	t.Run("refused in an intact log", func(t *testing.T) {
		l, err := openCorrupted(mem.Kill(), 0)
		require.NoError(t, err)
		defer l.Close()
		require.Error(t, l.DropDamagedTail(m.last()))
		require.Equal(t, m.last(), l.Last())
	})
	t.Run("without a durable end", func(t *testing.T) { // the log cannot know how many entries it had
		fs := mem.Kill()
		writeFile(t, fs, last, readFile(t, fs, last)[:64+48+30])
		require.NoError(t, fs.Remove(dir+"/durable-end"))
		o := smallOptions(fs)
		first := m.last()
		for ; first > 0; first-- { // find the first index of the last segment
			if strings.HasPrefix(names[len(names)-1], fmt.Sprintf("%020d-", first)) {
				break
			}
		}
		o.AllowDamage, o.KnownCommit = true, first+1
		l, err := commitlog.Open(o)
		require.NoError(t, err)
		require.Len(t, l.Damage(), 1)
		d := l.Damage()[0]
		require.True(t, d.Open)
		require.Equal(t, []uint64{first, first + 1}, []uint64{d.First, d.Last})
		_, err = l.Repair(m.slice(d.First, d.Last+1), d.Last+1) // the peer has one more entry
		require.NoError(t, err)
		d = l.Damage()[0]
		require.Equal(t, []uint64{first + 3, first + 2}, []uint64{d.First, d.Last})
		require.True(t, l.Quarantined())
		require.NoError(t, l.DropDamagedTail(d.First))
		(&model{entries: m.slice(1, d.Last)}).requireMatches(t, l, fs, "after dropping the tail")
	})
}

// A peer has the same entries, but not the same files: its segments may have other sizes,
// or it was cut or joined later. Each segment of a log, lost or with a corrupt header, is
// repaired from such a peer.
func TestRepairFromALogWithOtherSegments(t *testing.T) {
	mem, m := buildLog(t, 24, 50)
	peers := map[string]func(o *commitlog.Options){
		"larger segments":  func(o *commitlog.Options) { o.SegmentBytes = 2777 },
		"smaller segments": func(o *commitlog.Options) { o.SegmentBytes = 512 },
	}
	for name, change := range peers {
		o := smallOptions(memfs.New())
		change(&o)
		peer := open(t, o)
		for i := uint64(1); i <= m.last(); i += 5 { // the peer also groups its appends differently
			require.NoError(t, peer.Append(m.slice(i, i+4)))
		}
		require.NotEqual(t, segments(t, mem), segments(t, o.FS))
		for _, seg := range segments(t, mem) {
			for _, how := range []string{"lost", "headless", "cut"} {
				t.Run(name+"/"+how+"/"+seg, func(t *testing.T) {
					fs := mem.Kill()
					switch p := dir + "/" + seg; how {
					case "lost":
						require.NoError(t, fs.Remove(p))
					case "headless":
						require.NoError(t, fs.Corrupt(p, 20, 1))
						require.NoError(t, fs.Corrupt(p, 70, 1)) // and the first frame's header
					case "cut":
						writeFile(t, fs, p, readFile(t, fs, p)[:200])
					}
					l, err := openCorrupted(fs, 0)
					require.NoError(t, err)
					for len(l.Damage()) > 0 {
						d := l.Damage()[0]
						var run []commitlog.Entry
						for i := d.First; i <= max(d.Last, d.After.Index) && i <= peer.Last(); i++ {
							e, err := peer.Entry(i)
							require.NoError(t, err)
							run = append(run, e)
						}
						if len(run) == 0 { // both logs end here
							require.NoError(t, l.DropDamagedTail(d.First))
							continue
						}
						_, err := l.Repair(run, peer.Last())
						require.NoError(t, err)
					}
					m.requireMatches(t, l, fs, seg)
				})
			}
		}
	}
}

// Open does not sync the segments below the checkpoint (L7), so a power loss can undo a killed repair there.
func TestAScrubFindsTheCorruptionOfAnUndoneRepair(t *testing.T) {
	fs, m := buildLog(t, 24, 50)
	require.NoError(t, fs.Corrupt(dir+"/"+segments(t, fs)[0], 64, 1))
	scrubbed := func(fs vfs.FS) *commitlog.Log {
		l, err := openCorrupted(fs, m.last())
		require.NoError(t, err)
		require.NoError(t, l.Scrub(t.Context(), 0, noPacing))
		return l
	}
	l := scrubbed(fs)
	fs.Record()
	require.NoError(t, m.repairLog(l, m.last()))
	fs = fs.KillAt(fs.Ops() - 1).Record() // before the sync
	require.NoError(t, l.Close())
	l = scrubbed(fs)
	require.Empty(t, l.Damage())
	require.NoError(t, l.Close())

	undone := 0
	for every := new(memfs.Every); every.Next(); {
		crashed := fs.CrashWith(fs.Ops(), every)
		l := scrubbed(crashed)
		undone += len(l.Damage())
		require.NoError(t, m.repairLog(l, m.last()))
		m.requireMatches(t, l, crashed, "after the power loss")
	}
	require.Positive(t, undone)
}

// An open log does not read a header again. But the next Open names each file by its header, and drops one that then lies
// below the start. The two corrupt runs also adjoin, and each must go back into its own segment.
func TestARepairOfSwappedSegmentsSurvivesARestart(t *testing.T) {
	intact, whole := buildLog(t, 27, 50)
	for _, e := range whole.slice(1, 12) {
		fs := intact.Kill()
		l, err := openCorrupted(fs, whole.last())
		require.NoError(t, err)
		m := model{commitlog.Start{Index: e.Index, Term: e.Term}, whole.slice(e.Index+1, whole.last())}
		require.NoError(t, l.SetStart(m.start))
		names := segments(t, fs)
		names = names[len(names)-l.Stats().Segments:]
		first, second := readFile(t, fs, dir+"/"+names[0]), readFile(t, fs, dir+"/"+names[1])
		for i, content := range [][]byte{second, first} {
			f, err := fs.OpenReadWrite(dir + "/" + names[i])
			require.NoError(t, err)
			require.NoError(t, f.Truncate(0))
			_, err = f.WriteAt(content, 0)
			require.NoError(t, errors.Join(err, f.Sync(), f.Close()))
		}

		corrupt, err := m.checkEntries(l)
		require.NoError(t, err)
		require.Positive(t, corrupt)
		for _, e := range m.entries { // a peer's response may end anywhere
			_, err := l.Repair([]commitlog.Entry{e}, m.last())
			require.NoError(t, err)
		}
		m.requireMatches(t, l, fs, fmt.Sprint("start ", e.Index))
	}
}
