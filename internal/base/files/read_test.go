package files_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/files"
)

func fileWith(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func TestReadStopsAtTheLimit(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	fmt.Fprint(w, "1234")
	require.NoError(t, w.Close())
	for _, path := range []string{fileWith(t, "1234"), fmt.Sprint("/dev/fd/", r.Fd())} {
		got, err := files.Read(path, 4)
		require.NoError(t, err)
		require.Equal(t, "1234", string(got))
	}
	for path, want := range map[string]string{
		fileWith(t, "12345"): "the file (5 bytes) exceeds the size limit of 4 B",
		"/dev/zero":          "the file exceeds the size limit of 4 B",
		t.TempDir():          "is a directory",
	} {
		_, err := files.Read(path, 4)
		require.ErrorContains(t, err, path+": "+want)
	}
	_, err = files.Read(filepath.Join(t.TempDir(), "missing"), 4)
	require.ErrorIs(t, err, fs.ErrNotExist)
}

func TestReadTextDecodesOrNamesTheEncoding(t *testing.T) {
	for _, content := range []string{"a\n", "a\r", "\ufeffa\n", "\xff\xfea\x00\n\x00", "\xfe\xff\x00a\x00\n"} {
		got, err := files.ReadText(fileWith(t, content), files.MaxText)
		require.NoError(t, err)
		require.Equal(t, "a\n", string(got))
	}
	for content, cause := range map[string]string{
		"a\nzo\xeb\n":                   "line 2 has invalid UTF-8",
		"\ufeff\xeb":                    "line 1 has invalid UTF-8",
		"a\x00\n\x00":                   "zero byte",
		"\x00\x00\xfe\xff\x00\x00\x00a": "line 1 has invalid UTF-8",
		"\xff\xfe\x00\x00a\x00\x00\x00": "zero byte",
	} {
		_, err := files.ReadText(fileWith(t, content), files.MaxText)
		require.ErrorContains(t, err, cause, "%q", content)
		require.ErrorContains(t, err, "save it as UTF-8", "%q", content)
	}
}

func TestPEMMayHaveNotesInAnyEncoding(t *testing.T) {
	const pem = "friendlyName: Zo\xeb\n-----BEGIN CERTIFICATE-----\n"
	got, err := files.ReadPEM(fileWith(t, "\ufeff"+pem))
	require.NoError(t, err)
	require.Equal(t, pem, string(got))
}
