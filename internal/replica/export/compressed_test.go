package export

import (
	"bytes"
	"compress/gzip"
	"io"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

func TestACompressedExportIsReadAndChecked(t *testing.T) {
	plain := withJobs(t)
	want, wantNext, err := Check(bytes.NewReader(plain))
	require.NoError(t, err)
	for name, newWriter := range map[string]func(io.Writer) (io.WriteCloser, error){
		"gzip": func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil },
		"zstd": func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) },
	} {
		var file bytes.Buffer
		w, err := newWriter(&file)
		require.NoError(t, err)
		_, err = w.Write(plain)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		whole := file.Bytes()

		got, next, err := Check(bytes.NewReader(whole))
		require.NoError(t, err, name)
		require.Equal(t, wantNext, next, name)
		require.Equal(t, want.Topics, got.Topics, name)
		require.Len(t, got.Consumers, len(want.Consumers), name)

		for size := range len(whole) {
			_, _, err := Check(bytes.NewReader(whole[:size]))
			require.ErrorAs(t, err, new(*Error), "%s, cut to %d bytes", name, size)
		}
		_, _, err = Check(bytes.NewReader(bytes.Repeat(whole, 2)))
		require.ErrorContains(t, err, "after the end marker", name)
		whole[len(whole)-1]++
		_, _, err = Check(bytes.NewReader(whole))
		require.ErrorContains(t, err, "cannot be decompressed", name)
	}
}
