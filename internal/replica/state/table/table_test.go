package table_test

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
)

type item struct {
	id   uint64
	text string
}

var schema = &table.Schema[uint64, item]{
	Key: func(i *item) uint64 { return i.id }, Compare: cmp.Compare[uint64],
	Fields: func(i *item, c *row.Codec) {
		row.Int(c, 1, &i.id)
		c.String(2, &i.text)
	},
}

func write(rows table.Rows) ([]byte, error) {
	var b bytes.Buffer
	err := table.Write(&b, []table.Section{{Number: 1, Rows: rows}})
	return b.Bytes(), err
}

func read(r io.Reader) (table.Table[uint64, item], error) {
	items := table.New(schema)
	return items, table.Read(r, func(_ uint8, b []byte) error { _, err := items.Load(b); return err })
}

func stream(t testing.TB, rows, size int) []byte {
	items := table.New(schema)
	for i := range rows {
		items.Insert(item{uint64(i + 1), strings.Repeat("x", size)})
	}
	b, err := write(items.Snapshot())
	require.NoError(t, err)
	return b
}

func TestASnapshotKeepsItsRowsWhileTheTableChanges(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	items, model := table.New(schema), map[uint64]string{}
	for range 50 {
		rows, sum, want := items.Snapshot(), items.Sum(), maps.Clone(model)
		concurrent := make(chan error)
		go func() { _, err := write(rows); concurrent <- err }()
		for range 300 {
			switch id := rng.Uint64N(500); {
			case items.Get(id) == nil:
				items.Insert(item{id: id}).text, model[id] = "new", "new"
			case rng.IntN(3) == 0:
				items.Delete(id)
				delete(model, id)
			case rng.IntN(30) == 0:
				items.Sum()
			default:
				items.Edit(id).text += "!"
				model[id] += "!"
			}
		}
		require.NoError(t, <-concurrent)
		b, err := write(rows)
		require.NoError(t, err)
		loaded, err := read(bytes.NewReader(b))
		require.NoError(t, err)
		got := map[uint64]string{}
		for i := range loaded.All {
			got[i.id] = i.text
		}
		require.Equal(t, want, got)
		require.Equal(t, sum, loaded.Sum())
		require.NotEqual(t, sum, items.Sum())
	}
}

// M2
func TestCorruptMemoryGivesNoCheckpoint(t *testing.T) {
	items := table.New(schema)
	items.Insert(item{1, "a"})
	items.Sum()
	items.Get(1).text = "b"
	b, err := write(items.Snapshot())
	require.ErrorIs(t, err, table.ErrCorrupt)
	_, err = read(bytes.NewReader(b))
	require.ErrorIs(t, err, table.ErrMalformed)
}

func TestEveryCorruptionOfAStreamIsDetected(t *testing.T) {
	small, large := stream(t, 3, 5), stream(t, 3, 300<<10)
	frame := (len(large) - len(stream(t, 0, 0))) / 3
	bad := [][]byte{append(slices.Clone(small), 0), slices.Concat(large[:frame], large[2*frame:])}
	for i := range small {
		flipped := slices.Clone(small)
		flipped[i] ^= 1 << (i % 8)
		bad = append(bad, small[:i], flipped)
	}
	for i, b := range bad {
		_, err := read(bytes.NewReader(b))
		require.ErrorIs(t, err, table.ErrMalformed, i)
	}
	items, err := read(iotest.HalfReader(bytes.NewReader(large)))
	require.NoError(t, err)
	require.Equal(t, 3, items.Len())
}

func TestAFailedReadIsNoCorruption(t *testing.T) {
	b, failure := stream(t, 1, 1), errors.New("disk failure")
	for n := range len(b) + 1 {
		_, err := read(io.MultiReader(bytes.NewReader(b[:n]), iotest.ErrReader(failure)))
		require.Equal(t, failure, err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(stream(f, 3, 5))
	f.Fuzz(func(t *testing.T, b []byte) {
		if items, err := read(bytes.NewReader(b)); err == nil {
			_, err = write(items.Snapshot())
			require.NoError(t, err)
		}
	})
}
