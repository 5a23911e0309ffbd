package commitlog_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
)

// noPacing is a pacing function for Scrub that never blocks.
func noPacing(context.Context, int64) error { return nil }

// newTrimmedLog creates a log of n entries with one record each. Its start has moved.
func newTrimmedLog(t *testing.T, fs *memfs.FS, n uint64) (*commitlog.Log, *model) {
	t.Helper()
	l, err := commitlog.Open(smallOptions(fs))
	require.NoError(t, err)
	es := entries(1, n, 2, 60)
	for i := 0; i < len(es); i += 3 {
		require.NoError(t, l.Append(es[i:min(i+3, len(es))]))
	}
	require.NoError(t, l.Publish(batches(es, 0, 1)))
	require.NoError(t, l.SyncOffsets())
	require.NoError(t, l.SetStart(commitlog.Start{Index: 4, Term: 2, Offset: 4}))
	return l, &model{start: commitlog.Start{Index: 4, Term: 2, Offset: 4}, entries: es[4:]}
}

// checkRecords checks that the log returns every record as it was, or refuses it as corrupt. It
// returns how many it refuses.
func (m *model) checkRecords(l *commitlog.Log) (bad int, err error) {
	for i, e := range m.entries {
		got, err := l.Read(m.start.Offset+uint64(i), 1)
		var c *commitlog.CorruptError
		switch {
		case errors.As(err, &c):
			bad++
		case err != nil:
			return bad, fmt.Errorf("offset %d: %w", m.start.Offset+uint64(i), err)
		case string(got[0].Records) != string(e.Data) || got[0].FirstOffset != m.start.Offset+uint64(i):
			return bad, fmt.Errorf("offset %d differs from the model", m.start.Offset+uint64(i))
		}
	}
	return bad, nil
}

// L12: the scrub finds every flipped bit in every file of a log in use. It rewrites the data that the log can restore
// by itself, and reports all other corruption. After the repair, neither a second pass nor Open finds corruption.
func TestScrubFindsEveryFlippedBit(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	mem := memfs.New()
	l, m := newTrimmedLog(t, mem, 30)
	require.NoError(t, l.Close())
	l, err := commitlog.Open(smallOptions(mem)) // Open removes the files below the start
	require.NoError(t, err)
	require.NoError(t, l.Close())
	names, err := mem.List(dir)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(7, 7))
	found := map[string]int{}
	for _, name := range names {
		b := readFile(t, mem, dir+"/"+name)
		end := usedBytes(b)
		kind := name[strings.LastIndex(name, ".")+1:]
		for byteOffset := 0; byteOffset < end; byteOffset++ {
			within := byteOffset % 56
			switch {
			case kind == "durable-end", kind == "lock":
				continue // the log does not trust these files
			case (kind == "start" || kind == "copy") && byteOffset >= 52, kind == "seg" && byteOffset >= 52 && byteOffset < 64,
				kind == "off" && (within >= 52 || byteOffset < 56 && within >= 28):
				continue // unused padding
			case (kind == "seg" && byteOffset > 64 || kind == "off" && byteOffset > 120) && rng.IntN(4) > 0:
				continue // test only a sample of these bytes
			case kind == "seg" && name[:20] == "00000000000000000001" && byteOffset >= 64 && byteOffset < 64+4*112:
				continue // below the start
			}
			what := fmt.Sprintf("%s at %d", name, byteOffset)
			fs := mem.Kill()
			var reported []commitlog.Damage
			var offsets []commitlog.OffsetDamage
			o := smallOptions(fs)
			o.OnDamage = func(d commitlog.Damage) { reported = append(reported, d) }
			o.OnOffsetDamage = func(d commitlog.OffsetDamage) { offsets = append(offsets, d) }
			l, err := commitlog.Open(o)
			require.NoError(t, err, what)
			require.NoError(t, fs.Corrupt(dir+"/"+name, int64(byteOffset), 1<<rng.IntN(8)))
			require.NoError(t, l.Scrub(t.Context(), 0, noPacing), what)
			require.NoError(t, l.Scrub(t.Context(), 0, noPacing), what) // reports no corruption twice
			if len(reported) > 0 {
				found["entries"]++
				require.Len(t, reported, 1, what)
				require.Equal(t, reported, l.Damage(), what)
				bad, err := m.checkEntries(l)
				require.NoError(t, err, what)
				require.LessOrEqual(t, uint64(bad), reported[0].Entries(), what)
				_, err = m.checkRecords(l)
				require.NoError(t, err, what)
				require.NoError(t, l.Append([]commitlog.Entry{entry(31, 2, 60, 0)}), "%s: the log still accepts entries", what)
				require.NoError(t, m.repairLog(l, 0), what)
				_, err = l.Entry(31)
				require.NoError(t, err, what)
				require.NoError(t, l.TruncateSuffix(31), what)
			}
			if len(offsets) > 0 {
				found["offsets"]++
				require.Len(t, offsets, 1, what)
				require.Equal(t, offsets, l.DamagedOffsets(), what)
				d := offsets[0]
				es := entries(d.First+1, d.Next, 2, 60)
				var gap *commitlog.OffsetGapError
				require.ErrorAs(t, l.RepairOffsets(d.First, batches(es[1:], d.First+1, 1)), &gap, what)
				require.ErrorAs(t, l.RepairOffsets(d.First, batches(es[:1], d.First, 1)), &gap, what)
				require.NoError(t, l.RepairOffsets(d.First, batches(es, d.First, 1)), what)
			}
			require.Empty(t, l.DamagedOffsets(), what)
			require.Empty(t, l.Damage(), what)
			bad, err := m.checkRecords(l)
			require.NoError(t, err, what)
			require.Zero(t, bad, what)
			n := len(reported) + len(offsets)
			require.NoError(t, l.Scrub(t.Context(), 0, noPacing), what)
			require.Equal(t, n, len(reported)+len(offsets), what)
			require.NoError(t, l.Close(), what)
			if n == 0 {
				found[kind]++ // the scrub has rewritten the corrupt data
				now := readFile(t, fs, dir+"/"+name)
				require.True(t, string(b[:end]) == string(now[:end]), what)
			}
			l, err = commitlog.Open(smallOptions(fs))
			require.NoError(t, err, what)
			require.Equal(t, uint64(30), l.Visible(), what)
			bad, err = m.checkEntries(l)
			require.NoError(t, err, what)
			require.Zero(t, bad, what)
			require.NoError(t, l.Close(), what)
		}
	}
	t.Log(found)
	for _, kind := range []string{"entries", "offsets", "seg", "off", "start", "copy"} {
		require.NotZero(t, found[kind], kind)
	}
}

// The scrub keeps its pace, ends with its context, and runs beside writers, cuts, retention
// and a reset.
func TestScrubDuringAppendsTruncationsAndResets(t *testing.T) {
	l, _ := newTrimmedLog(t, memfs.New(), 60)
	ctx, cancel := context.WithCancelCause(t.Context())
	var wg sync.WaitGroup
	passes := make(chan struct{}, 1)
	wg.Go(func() {
		for {
			err := l.Scrub(ctx, 0, noPacing)
			if err != nil {
				require.Error(t, context.Cause(ctx))
				require.ErrorIs(t, err, context.Cause(ctx))
				return
			}
			wait.Wake(passes)
		}
	})
	last, next := uint64(60), uint64(60)
	for round := range 200 {
		es := entries(last+1, last+5, 2, 40)
		require.NoError(t, l.Append(es))
		require.NoError(t, l.TruncateSuffix(last+4))
		last += 3
		require.NoError(t, l.Publish(batches(es[:3], next, 1)))
		next += 3
		switch {
		case round%20 == 19:
			last += 10
			require.NoError(t, l.Reset(commitlog.Start{Index: last, Term: 2, Offset: next}))
		case round%5 == 4:
			require.NoError(t, l.SetStart(commitlog.Start{Index: last - 6, Term: 2, Offset: next - 6}))
		}
		if round%10 == 0 {
			<-passes
		}
	}
	cancel(errors.New("enough"))
	wg.Wait()
	require.Empty(t, l.Damage(), "nothing was damaged")
	require.Empty(t, l.DamagedOffsets())
	s := l.Stats().Scrub
	require.Greater(t, s.Passes, uint64(10))
	require.NotZero(t, s.Bytes)
	require.False(t, s.LastPass.IsZero())

	// The scrub calls pace before every read, and ends with its error.
	total := int64(0)
	require.NoError(t, l.Scrub(t.Context(), 0, func(_ context.Context, n int64) error { total += n; return nil }))
	require.GreaterOrEqual(t, total, int64(l.Stats().Last-l.Stats().First+1)*48)
	stop := errors.New("stop")
	require.ErrorIs(t, l.Scrub(t.Context(), 0, func(context.Context, int64) error { return stop }), stop)
	require.NoError(t, l.Close())
	require.ErrorIs(t, l.Scrub(t.Context(), 0, noPacing), commitlog.ErrClosed)
}

// A pass that begins with an entry reads the log from there on. If the log has no such entry,
// the pass begins at the start.
func TestScrubResumesAtAnIndex(t *testing.T) {
	l, err := commitlog.Open(smallOptions(memfs.New()))
	require.NoError(t, err)
	require.NoError(t, l.Append(entries(1, 100, 1, 60)))
	bytesRead := func(from uint64) (total int64) {
		require.NoError(t, l.Scrub(t.Context(), from, func(_ context.Context, n int64) error { total += n; return nil }))
		return total
	}
	all := bytesRead(0)
	require.InDelta(t, all/4, bytesRead(75), float64(all)/8)
	require.Equal(t, all, bytesRead(1))
	require.Equal(t, all, bytesRead(101))
	require.NoError(t, l.Close())
}

// Rewind notices corruption that a sealed file got since Open, in whichever record it is. The
// caller has to restore an older checkpoint.
func TestRewindIntoACorruptedFile(t *testing.T) {
	for rec := range 4 {
		mem := memfs.New()
		o := smallOptions(mem) // four batches per offset file
		l, err := commitlog.Open(o)
		require.NoError(t, err)
		es := entries(1, 20, 1, 60)
		require.NoError(t, l.Append(es))
		require.NoError(t, l.Publish(batches(es, 0, 1)))
		require.NoError(t, l.SyncOffsets())
		require.NoError(t, l.Close())
		l, err = commitlog.Open(o)
		require.NoError(t, err)
		require.NoError(t, mem.Corrupt(fmt.Sprintf("%s/%020d.off", dir, 8), int64(rec+1)*56+3, 1))
		var gap *commitlog.OffsetGapError
		switch err := l.Rewind(11); {
		case rec < 3:
			require.ErrorAs(t, err, &gap, "record %d", rec)
			require.Equal(t, uint64(8+rec), gap.Want)
			require.Equal(t, gap.Want, l.Visible())
		default:
			require.NoError(t, err, "Rewind drops the damaged record")
		}
		require.NoError(t, l.Close())
	}
}

// If a repair ends while the scrub reads the segment, the scrub does not list the corruption again.
func TestScrubIgnoresCorruptionRepairedMeanwhile(t *testing.T) {
	mem := memfs.New()
	o := smallOptions(mem)
	o.SegmentBytes = 1 << 20
	l, err := commitlog.Open(o)
	require.NoError(t, err)
	m := &model{entries: entries(1, 8, 1, 40<<10)}
	require.NoError(t, l.Append(m.entries))
	require.NoError(t, mem.Corrupt(dir+"/"+segments(t, mem)[0], 64+100, 1))
	require.NoError(t, l.Scrub(t.Context(), 0, noPacing))
	require.Len(t, l.Damage(), 1)
	reads := 0
	require.NoError(t, l.Scrub(t.Context(), 0, func(context.Context, int64) error {
		reads++
		if reads == 3 { // the scrub has already read the corrupt bytes
			return m.repairLog(l, 0)
		}
		return nil
	}))
	require.Empty(t, l.Damage())
	require.NoError(t, l.Close())
}

// There are two copies of the start record. Any byte of one may be flipped, and either file
// may be missing.
func TestStartRecordIsRestoredFromEitherCopy(t *testing.T) {
	mem := memfs.New()
	l, m := newTrimmedLog(t, mem, 30)
	require.NoError(t, l.Close())
	for _, name := range []string{"start", "start.copy"} {
		original := readFile(t, mem, dir+"/"+name)
		for byteOffset := range len(original) + 1 {
			fs := mem.Kill()
			if byteOffset == len(original) {
				require.NoError(t, fs.Remove(dir+"/"+name))
			} else {
				require.NoError(t, fs.Corrupt(dir+"/"+name, int64(byteOffset), 1<<(byteOffset%8)))
			}
			l, err := commitlog.Open(smallOptions(fs))
			require.NoError(t, err, "%s at %d", name, byteOffset)
			require.Equal(t, m.start, l.Start())
			require.NoError(t, l.Close())
			if byteOffset < 52 || byteOffset == len(original) {
				require.True(t, string(original) == string(readFile(t, fs, dir+"/"+name)), "%s at %d: Open rewrites the file", name, byteOffset)
			}
		}
	}
	fs := mem.Kill()
	require.NoError(t, fs.Corrupt(dir+"/start", 9, 1))
	require.NoError(t, fs.Corrupt(dir+"/start.copy", 9, 1))
	_, err := commitlog.Open(smallOptions(fs))
	var corrupt *commitlog.CorruptError
	require.ErrorAs(t, err, &corrupt)
}
