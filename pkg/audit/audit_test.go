package audit

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// trail is a topic in memory, with its digests.
type trail struct {
	t       testing.TB
	dir     string
	topic   *logv1.Topic
	records []*logv1.Record
	heads   []Hash
}

func newTrail(t testing.TB) *trail {
	return &trail{t: t, dir: filepath.Join(t.TempDir(), "digests"), topic: &logv1.Topic{Name: "t", AppendOnly: true}}
}

// threeFiles returns a trail of six records, which are a day old.
func threeFiles(t *testing.T) *trail {
	tr := newTrail(t)
	for range 3 {
		tr.produce(2, 24*time.Hour)
		tr.digest()
	}
	return tr
}

func (tr *trail) produce(n int, age time.Duration) {
	for range n {
		tr.records = append(tr.records, &logv1.Record{
			Offset: tr.topic.Next, AppendTime: time.Now().Add(-age).UnixNano(), Timestamp: 1, Key: []byte("k"), Value: fmt.Append(nil, "v", tr.topic.Next),
			Headers: []*logv1.Header{{Key: record.HeaderWriter, Value: []byte("web")}, {Key: record.HeaderSalt, Value: make([]byte, 32)}},
		})
		tr.topic.Next++
	}
}

func (tr *trail) remove(i, j int) { tr.records = slices.Delete(tr.records, i, j) }

func (tr *trail) erase(i int) {
	tr.records[i] = &logv1.Record{Offset: tr.records[i].Offset, Headers: []*logv1.Header{{Key: record.HeaderErased, Value: []byte("true")}}}
}

// read yields the records from an offset on, and then the error of atEnd, which may be nil.
func (tr *trail) read(from uint64, atEnd func() error) Records {
	return func(yield func(*logv1.Record, error) bool) {
		for _, r := range tr.records {
			if r.Offset >= from && !yield(r, nil) {
				return
			}
		}
		if atEnd == nil {
			return
		}
		if err := atEnd(); err != nil {
			yield(nil, err)
		}
	}
}

func (tr *trail) tryDigest(head *Hash, atEnd func() error) (*Digested, error) {
	d, err := newDigester(tr.t.Context(), tr.dir, DigestOptions{Head: head})
	if err != nil {
		return nil, err
	}
	return d.add(tr.topic, tr.read(d.last.Next, atEnd))
}

func (tr *trail) digest() *Digested {
	d, err := tr.tryDigest(nil, nil)
	require.NoError(tr.t, err)
	tr.heads = append(tr.heads, d.Head)
	return d
}

func (tr *trail) verify(erased ...Range) (*Report, error) {
	return Verify(tr.t.Context(), tr.read(0, nil), tr.dir, VerifyOptions{Heads: tr.heads, Erased: erased})
}

func (tr *trail) passes(erased ...Range) *Report {
	tr.t.Helper()
	report, err := tr.verify(erased...)
	require.NoError(tr.t, err)
	return report
}

func (tr *trail) fails(want string, erased ...Range) {
	tr.t.Helper()
	_, err := tr.verify(erased...)
	require.EqualError(tr.t, err, ErrMismatch.Error()+"; "+want)
}

func (tr *trail) path(number uint64) string { return chain{dir: tr.dir}.path(number) }

func between(first, next uint64) Range { return Range{First: first, Next: next} }

func TestEachChangeOfARecordIsExposed(t *testing.T) {
	for name, change := range map[string]func(*logv1.Record){
		"value":          func(r *logv1.Record) { r.Value[0]++ },
		"shorter value":  func(r *logv1.Record) { r.Value = r.Value[:1] },
		"key":            func(r *logv1.Record) { r.Key = nil },
		"boundary":       func(r *logv1.Record) { r.Key, r.Value = []byte("kv"), r.Value[1:] },
		"time":           func(r *logv1.Record) { r.Timestamp++ },
		"append time":    func(r *logv1.Record) { r.AppendTime-- },
		"tombstone":      func(r *logv1.Record) { r.Tombstone = true },
		"writer":         func(r *logv1.Record) { r.Headers[0].Value = []byte("ann") },
		"header's name":  func(r *logv1.Record) { r.Headers[0].Key += "s" },
		"another header": func(r *logv1.Record) { r.Headers = append(r.Headers, &logv1.Header{}) },
	} {
		t.Run(name, func(t *testing.T) {
			tr := threeFiles(t)
			require.EqualValues(t, 6, tr.passes().Matched)
			change(tr.records[3])
			tr.fails("changed: 3")
			tr.fails("changed: 3", between(0, 6))
		})
	}
}

func TestEachChangeOfTheSequenceIsExposed(t *testing.T) {
	renumber := func(tr *trail) {
		for i, r := range tr.records {
			r.Offset = uint64(i)
		}
	}
	for want, change := range map[string]func(*trail){
		"removed: 0":                      func(tr *trail) { tr.remove(0, 1) },
		"removed: 1-2":                    func(tr *trail) { tr.remove(1, 3) },
		"removed: 3-5":                    func(tr *trail) { tr.remove(3, 6) },
		"removed: 0-5":                    func(tr *trail) { tr.remove(0, 6) },
		"removed: 4":                      func(tr *trail) { tr.erase(4) },
		"changed: 3-4; removed: 5":        func(tr *trail) { tr.remove(3, 4); renumber(tr) },
		"changed: 1-2":                    func(tr *trail) { slices.Reverse(tr.records[1:3]); renumber(tr) },
		"changed: 4-5":                    func(tr *trail) { tr.records = slices.Insert(tr.records, 4, &logv1.Record{}); renumber(tr) },
		"repeated or not oldest first: 0": func(tr *trail) { tr.records = slices.Insert(tr.records, 1, &logv1.Record{}) },
		"repeated or not oldest first: 2": func(tr *trail) { tr.records = append(tr.records, &logv1.Record{Offset: math.MaxUint64}, tr.records[2]) },

		"removed: 1; repeated or not oldest first: 1": func(tr *trail) { slices.Reverse(tr.records[1:3]) },
	} {
		tr := threeFiles(t)
		change(tr)
		tr.fails(want)
	}
}

func TestErasuresMustBeListed(t *testing.T) {
	tr := threeFiles(t)
	tr.produce(4, 0)
	original := tr.records[7]
	tr.erase(1)
	tr.erase(7)
	tr.remove(9, 10)
	tr.topic.Next = 1e15
	require.Equal(t, "7,9-999999999999999", tr.digest().Gone.String())
	tr.fails("removed: 1; removed before their digest: 7,9", between(10, 1e15))

	listed := []Range{between(7, 1e15), between(1, 2)}
	report := tr.passes(listed...)
	require.Equal(t, "1,7,9-999999999999999", report.Erased.String())
	require.Equal(t, "8", report.NotErased.String())
	tr.records[7] = original
	tr.fails("inserted: 7", listed...)
}

func TestAPlaceholderCannotCarryText(t *testing.T) {
	tr := threeFiles(t)
	tr.erase(1)
	tr.records[1].Headers[0].Value = []byte("refund denied")
	tr.fails("changed: 1", between(1, 2))
}

func TestOnlyTheTombstoneOfAnErasureMayGo(t *testing.T) {
	tr := newTrail(t)
	tr.produce(2, 0)
	tr.topic.AppendOnlyFrom = 1
	for _, r := range tr.records {
		r.Tombstone = true
	}
	tr.digest()
	tr.remove(0, 2)
	tr.fails("removed: 0")
}

func TestARecordExpiresByTheAgeInItsOwnDigest(t *testing.T) {
	tr := newTrail(t)
	tr.topic.RetainSeconds = 3600
	tr.produce(2, 61*time.Minute)
	tr.produce(1, 50*time.Minute)
	tr.digest()
	tr.topic.RetainSeconds = 1
	tr.produce(1, time.Minute)
	tr.digest()
	tr.remove(0, 1)
	require.Equal(t, "0", tr.passes().Expired.String())
	tr.records[0].Timestamp++
	tr.fails("changed: 1")
	tr.remove(0, 3)
	tr.fails("removed: 2")
}

func TestAHeadCoversOnlyItsOwnAndEarlierFiles(t *testing.T) {
	tr := threeFiles(t)
	tr.heads = tr.heads[:2]
	require.Equal(t, &Report{Topic: "t", Next: 4, Files: 2, NewerFiles: 1, Matched: 4, Uncovered: Offsets{2, []Range{between(4, 6)}}}, tr.passes())
	tr.heads = nil
	_, err := tr.verify()
	require.ErrorContains(t, err, "a head is needed")
}

func TestEachChangeOfADigestFileIsExposed(t *testing.T) {
	tr := threeFiles(t)
	other := threeFiles(t)
	heads := tr.heads
	tr.heads = heads[2:]
	requireBroken := func() {
		t.Helper()
		report, err := tr.verify()
		require.ErrorIs(t, err, ErrBrokenChain)
		require.Nil(t, report)
	}
	for i, head := range heads {
		path := tr.path(uint64(i + 1))
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.EqualValues(t, sha256.Sum256(text), head)
		lines := slices.Collect(bytes.Lines(text))
		versions := [][]byte{nil, lines[0], text[:len(text)-1], slices.Concat(text, lines[2]), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))}
		for at := i; at < len(text); at += len(heads) {
			flipped := bytes.Clone(text)
			flipped[at] ^= 1
			versions = append(versions, flipped)
		}
		for _, version := range versions {
			require.NoError(t, os.WriteFile(path, version, 0o600))
			requireBroken()
		}
		require.NoError(t, os.Rename(other.path(uint64(i+1)), path))
		requireBroken()
		require.NoError(t, os.Remove(path))
		requireBroken()
		require.NoError(t, os.WriteFile(path, text, 0o600))
		tr.passes()
	}
}

// forge changes the last record of threeFiles, and makes a digest that fits it.
func (tr *trail) forge() {
	tr.records[5].Value = []byte("forged")
	require.NoError(tr.t, os.Remove(tr.path(3)))
	_, err := tr.tryDigest(nil, nil)
	require.NoError(tr.t, err)
}

func TestAnOlderHeadExposesAForgeryThatANewDigestBuildsOn(t *testing.T) {
	tr := threeFiles(t)
	tr.forge()
	tr.produce(1, 0)
	_, err := tr.tryDigest(&tr.heads[2], nil)
	require.ErrorIs(t, err, ErrBrokenChain)
	tr.digest()
	_, err = tr.verify()
	require.ErrorContains(t, err, tr.heads[2].String())
}

func TestAFileThatIsReplacedDuringAVerificationIsExposed(t *testing.T) {
	tr := threeFiles(t)
	_, err := Verify(t.Context(), func(yield func(*logv1.Record, error) bool) {
		tr.forge()
		tr.read(0, nil)(yield)
	}, tr.dir, VerifyOptions{Heads: tr.heads})
	require.ErrorIs(t, err, ErrBrokenChain)
}

func TestAnInterruptedRunLeavesAnIntactChain(t *testing.T) {
	tr := threeFiles(t)
	tr.produce(1000, 0)
	afterCrash := t.TempDir()
	_, err := tr.tryDigest(nil, func() error {
		require.NoError(t, os.CopyFS(afterCrash, os.DirFS(tr.dir)))
		return io.ErrUnexpectedEOF
	})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	for _, tr.dir = range []string{tr.dir, afterCrash} {
		require.NoFileExists(t, tr.path(4))
		added := tr.digest()
		require.EqualValues(t, 1006, tr.passes().Matched)

		// The run may also end before it prints the head.
		require.Equal(t, &Digested{File: added.File, IsAppendOnly: true}, tr.digest())
		_, err = tr.tryDigest(&added.Previous, nil)
		require.ErrorContains(t, err, "continue with its head, "+added.Head.String())
	}
	_, err = Verify(t.Context(), tr.read(0, func() error { return io.ErrUnexpectedEOF }), tr.dir, VerifyOptions{Heads: tr.heads})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
}

func TestTheSlowerOfTwoRunsAddsNothing(t *testing.T) {
	tr := threeFiles(t)
	tr.produce(1, 0)
	_, err := tr.tryDigest(nil, func() error {
		tr.produce(1, 0)
		tr.digest()
		return nil
	})
	require.ErrorIs(t, err, fs.ErrExist)
	require.EqualValues(t, 8, tr.passes().Matched)
	names, err := os.ReadDir(tr.dir)
	require.NoError(t, err)
	require.Len(t, names, 4)
}

func TestDigestRefusesAnotherTopic(t *testing.T) {
	tr := newTrail(t)
	tr.topic.Next = 5
	require.EqualValues(t, 5, tr.digest().From)
	tr.passes()
	for want, topic := range map[string]*logv1.Topic{"its own directory": {Name: "u", Next: 9}, "older copy": {Name: "t", Next: 4}} {
		tr.topic = topic
		_, err := tr.tryDigest(nil, nil)
		require.ErrorContains(t, err, want)
	}
}

func TestMemoryGrowsWithNeitherRecordsNorMismatches(t *testing.T) {
	suite.Join(t, "heavy")
	const n = 100_000
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	every := func(step uint64) Records {
		return func(yield func(*logv1.Record, error) bool) {
			before := heap()
			for offset := uint64(0); offset < n; offset += step {
				require.True(t, yield(&logv1.Record{Offset: offset}, nil))
			}
			require.Less(t, heap()-before, int64(4*n))
		}
	}
	d := digester{chain: chain{dir: t.TempDir()}}
	added, err := d.add(&logv1.Topic{Name: "t", Next: n}, every(1))
	require.NoError(t, err)
	report, err := Verify(t.Context(), every(2), d.dir, VerifyOptions{Heads: []Hash{added.Head}})
	require.ErrorContains(t, err, ",1999,...")
	require.EqualValues(t, n/2, report.Removed.Count)
}

// BenchmarkVerify counts the bytes of the values.
func BenchmarkVerify(b *testing.B) {
	for _, size := range []int{100, 1024, 16384} {
		tr := newTrail(b)
		tr.produce(2000, 0)
		var lines []byte
		for _, r := range tr.records {
			r.Value = make([]byte, size)
			lines = append(lines, lineOf(b, r)...)
		}
		tr.digest()
		run := func(source string, read func() Records) {
			b.Run(fmt.Sprint(source, "/", size), func(b *testing.B) {
				b.SetBytes(int64(size * len(tr.records)))
				b.ReportAllocs()
				for b.Loop() {
					_, err := Verify(b.Context(), read(), tr.dir, VerifyOptions{Heads: tr.heads})
					require.NoError(b, err)
				}
			})
		}
		run("records", func() Records { return tr.read(0, nil) })
		run("lines", func() Records { return ReadLines(bytes.NewReader(lines)) })
	}
}
