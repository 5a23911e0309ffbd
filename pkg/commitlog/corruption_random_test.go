package commitlog_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

var (
	corruptionRounds = flag.Int("damage.rounds", 300, "number of rounds of TestRandomCorruptionIsRepaired")
	corruptionSeed   = flag.Uint64("damage.seed", 1, "seed of TestRandomCorruptionIsRepaired")
)

// writeFile replaces the contents of a file, durably.
func writeFile(t testing.TB, fs vfs.FS, name string, b []byte) {
	t.Helper()
	require.NoError(t, vfs.WriteFileAtomic(fs, name, b))
}

func readFile(t testing.TB, fs vfs.FS, name string) []byte {
	t.Helper()
	b, err := vfs.ReadFile(fs, name)
	require.NoError(t, err)
	return b
}

// zeroed returns b with zeros in [from, to).
func zeroed(b []byte, from, to int) []byte {
	c := append([]byte(nil), b...)
	clear(c[max(from, 0):min(to, len(c))])
	return c
}

// A segment that is corrupt as a whole, in any way, is repaired: at the beginning, in the
// middle and at the end of the log.
func TestCorruptedSegmentIsRepaired(t *testing.T) {
	t.Parallel()
	mem, m := buildLog(t, 40, 60)
	names := segments(t, mem)
	last := len(names) - 1
	require.Greater(t, last, 3)
	kinds := map[string]func(fs *memfs.FS, name string){
		"missing": func(fs *memfs.FS, name string) { require.NoError(t, fs.Remove(name)) },
		"renamed": func(fs *memfs.FS, name string) { require.NoError(t, fs.Rename(name, path.Dir(name)+"/somewhere")) },
		"renamed, still a segment": func(fs *memfs.FS, name string) {
			require.NoError(t, fs.Rename(name, path.Dir(name)+"/x.seg"))
		},
		"empty":           func(fs *memfs.FS, name string) { writeFile(t, fs, name, nil) },
		"zeros":           func(fs *memfs.FS, name string) { writeFile(t, fs, name, make([]byte, len(readFile(t, fs, name)))) },
		"header zeroed":   func(fs *memfs.FS, name string) { writeFile(t, fs, name, zeroed(readFile(t, fs, name), 0, 64)) },
		"first page lost": func(fs *memfs.FS, name string) { writeFile(t, fs, name, zeroed(readFile(t, fs, name), 0, 512)) },
		"page in the middle lost": func(fs *memfs.FS, name string) {
			b := readFile(t, fs, name)
			writeFile(t, fs, name, zeroed(b, usedBytes(b)/2, usedBytes(b)/2+256))
		},
		"last page lost": func(fs *memfs.FS, name string) {
			b := readFile(t, fs, name)
			writeFile(t, fs, name, zeroed(b, usedBytes(b)-200, len(b)))
		},
		"cut in the header":    func(fs *memfs.FS, name string) { writeFile(t, fs, name, readFile(t, fs, name)[:40]) },
		"cut after the header": func(fs *memfs.FS, name string) { writeFile(t, fs, name, readFile(t, fs, name)[:64]) },
		"cut in a frame": func(fs *memfs.FS, name string) {
			b := readFile(t, fs, name)
			writeFile(t, fs, name, b[:usedBytes(b)/2])
		},
		"cut between frames": func(fs *memfs.FS, name string) {
			writeFile(t, fs, name, readFile(t, fs, name)[:64+48+72]) // entries of 60 bytes and more
		},
		"cut by a byte": func(fs *memfs.FS, name string) {
			b := readFile(t, fs, name)
			writeFile(t, fs, name, b[:usedBytes(b)-1])
		},
		"zeros appended": func(fs *memfs.FS, name string) {
			writeFile(t, fs, name, append(readFile(t, fs, name), make([]byte, 100)...))
		},
		"garbage appended": func(fs *memfs.FS, name string) {
			writeFile(t, fs, name, append(readFile(t, fs, name), []byte(strings.Repeat("x", 100))...))
		},
		"overwritten with another segment": func(fs *memfs.FS, name string) {
			for _, n := range names {
				if dir+"/"+n != name {
					writeFile(t, fs, name, readFile(t, fs, dir+"/"+n))
					return
				}
			}
		},
	}
	for kind, corruption := range kinds {
		for i, name := range names {
			for _, c := range []struct{ verified, committed uint64 }{{0, 0}, {m.last() / 2, m.last()}, {m.last(), 0}} {
				what := fmt.Sprintf("%s, segment %d of %d, checkpoint at %d, committed %d", kind, i, last, c.verified, c.committed)
				fs := mem.Kill()
				corruption(fs, dir+"/"+name)
				m.requireRepairable(t, fs, c.verified, c.committed, what)
			}
		}
	}
	for i := range names {
		for j := range i {
			fs := mem.Kill()
			a, b := dir+"/"+names[i], dir+"/"+names[j]
			require.NoError(t, fs.Rename(a, dir+"/z"))
			require.NoError(t, fs.Rename(b, a))
			require.NoError(t, fs.Rename(dir+"/z", b))
			l, err := openCorrupted(fs, 0)
			require.NoError(t, err)
			require.Empty(t, l.Damage(), "segments %d and %d swapped: Open restores the names from the headers", i, j)
			m.requireMatches(t, l, fs, fmt.Sprintf("segments %d and %d swapped", i, j))
		}
	}
}

// requireRepairable opens a corrupt log, checks that it serves no wrong entry, repairs it, and
// checks that it matches the model again.
func (m *model) requireRepairable(t *testing.T, fs *memfs.FS, verified, proof uint64, what string) {
	t.Helper()
	l, err := openCorrupted(fs, verified)
	require.NoError(t, err, what)
	require.Equal(t, m.last(), l.Last(), what)
	_, err = m.checkEntries(l)
	require.NoError(t, err, what)
	if !l.Quarantined() && verified == 0 {
		bad, err := m.checkEntries(l)
		require.NoError(t, err, what)
		require.Zero(t, bad, what)
	}
	require.NoError(t, m.repairLog(l, proof), what)
	m.requireMatches(t, l, fs, what)
}

// Whatever the corruption and wherever it is, with and without a checkpoint above it, the log never
// returns a wrong entry, and has all of them after the repair.
func TestRandomCorruptionIsRepaired(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	mem, m := buildLog(t, 60, 40)
	names := append(segments(t, mem), "durable-end")
	rng := rand.New(rand.NewPCG(*corruptionSeed, 2))
	for round := range *corruptionRounds {
		fs := mem.Kill()
		what := fmt.Sprintf("seed %d, round %d:", *corruptionSeed, round)
		count := []int{1, 1, 2, 3}[rng.IntN(4)]
		for range count {
			n := len(names)
			if count > 1 {
				n-- // spare durable-end: without it, the log cannot detect a lost tail
			}
			name := dir + "/" + names[rng.IntN(n)]
			b := readFile(t, fs, name)
			at := rng.IntN(len(b) + 1)
			kind := rng.IntN(6)
			switch kind {
			case 0, 1, 2:
				require.NoError(t, fs.Corrupt(name, int64(at), 1<<rng.IntN(8)))
			case 3:
				writeFile(t, fs, name, zeroed(b, at, at+1+rng.IntN(600)))
			case 4:
				writeFile(t, fs, name, b[:at])
			case 5:
				c := append([]byte(nil), b...)
				for i := at; i < min(len(c), at+1+rng.IntN(300)); i++ {
					c[i] = byte(rng.Uint32())
				}
				writeFile(t, fs, name, c)
			}
			what += fmt.Sprintf(" kind %d at %d of %s;", kind, at, name)
		}
		proof := []uint64{0, m.last()}[rng.IntN(2)]
		if rng.IntN(3) > 0 {
			m.requireRepairable(t, fs, []uint64{0, 0, rng.Uint64N(m.last() + 1)}[rng.IntN(3)], proof, what)
			continue
		}
		// With a checkpoint in the middle, corruption below it does not keep the log from taking
		// entries. It shows when it is read.
		l, err := openCorrupted(fs, m.last()/2)
		require.NoError(t, err, what)
		_, err = m.checkEntries(l)
		require.NoError(t, err, what)
		require.NoError(t, m.repairLog(l, proof), what)
		bad, err := m.checkEntries(l)
		require.NoError(t, err, what)
		require.Zero(t, bad, what)
		require.Equal(t, m.last(), l.Last(), what)
		require.NoError(t, l.Append([]commitlog.Entry{entry(m.last()+1, 1<<30, 9, 1)}), what)
		require.NoError(t, l.Close(), what)
	}
}

// A crash anywhere in a repair leaves the corruption, or less of it, or none. The next repair
// goes on from there.
func TestCrashDuringRepair(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	mem, m := buildLog(t, 40, 60)
	names := segments(t, mem)
	states, partlyRepaired := 0, 0
	for kind, corruption := range map[string]func(fs *memfs.FS){
		"payload": func(fs *memfs.FS) { require.NoError(t, fs.Corrupt(dir+"/"+names[1], 64+60, 1)) },
		"header":  func(fs *memfs.FS) { require.NoError(t, fs.Corrupt(dir+"/"+names[1], 64+9, 1)) },
		"header at the end": func(fs *memfs.FS) {
			b := readFile(t, fs, dir+"/"+names[len(names)-1])
			require.NoError(t, fs.Corrupt(dir+"/"+names[len(names)-1], int64(usedBytes(b)-80), 1))
		},
		"first page":       func(fs *memfs.FS) { n := dir + "/" + names[2]; writeFile(t, fs, n, zeroed(readFile(t, fs, n), 0, 512)) },
		"cut":              func(fs *memfs.FS) { n := dir + "/" + names[2]; writeFile(t, fs, n, readFile(t, fs, n)[:300]) },
		"empty":            func(fs *memfs.FS) { writeFile(t, fs, dir+"/"+names[0], nil) },
		"missing":          func(fs *memfs.FS) { require.NoError(t, fs.Remove(dir+"/"+names[2])) },
		"first is missing": func(fs *memfs.FS) { require.NoError(t, fs.Remove(dir+"/"+names[0])) },
		"last is missing":  func(fs *memfs.FS) { require.NoError(t, fs.Remove(dir+"/"+names[len(names)-1])) },
		"all are missing": func(fs *memfs.FS) {
			for _, n := range names {
				require.NoError(t, fs.Remove(dir+"/"+n))
			}
		},
		"swapped": func(fs *memfs.FS) {
			require.NoError(t, fs.Rename(dir+"/"+names[1], dir+"/z"))
			require.NoError(t, fs.Rename(dir+"/"+names[3], dir+"/"+names[1]))
			require.NoError(t, fs.Rename(dir+"/z", dir+"/"+names[3]))
		},
	} {
		fs := mem.Kill()
		corruption(fs)
		// Sync the durable end, so that a power loss cannot also revert it.
		writeFile(t, fs, dir+"/durable-end", readFile(t, fs, dir+"/durable-end"))
		require.NoError(t, fs.SyncDir(dir))
		fs.Record()
		l, err := openCorrupted(fs, 0)
		require.NoError(t, err, kind)
		before := corruptedEntries(l.Damage())
		require.NoError(t, m.repairLog(l, m.last()), kind)
		require.NoError(t, l.Close(), kind)
		for n := range fs.Ops() + 1 {
			for seed := range uint64(3) {
				what := fmt.Sprintf("%s, crash after operation %d of %d, seed %d", kind, n, fs.Ops(), seed)
				c := fs.CrashAt(n, seed)
				l, err := openCorrupted(c, 0)
				require.NoError(t, err, what)
				require.Equal(t, m.last(), l.Last(), what)
				left := corruptedEntries(l.Damage())
				require.LessOrEqual(t, left, before, what)
				if n == fs.Ops() {
					require.Zero(t, left, "%s: a finished repair survives the crash", what)
				}
				if left > 0 && left < before {
					partlyRepaired++
				}
				_, err = m.checkEntries(l)
				require.NoError(t, err, what)
				require.NoError(t, m.repairLog(l, m.last()), what)
				m.requireMatches(t, l, c, what)
				states++
			}
		}
	}
	require.NotZero(t, partlyRepaired)
	t.Logf("%d states, %d of them half repaired", states, partlyRepaired)
}

func corruptedEntries(list []commitlog.Damage) (n uint64) {
	for _, d := range list {
		n += d.Entries()
	}
	return n
}
