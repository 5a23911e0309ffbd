package cli_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
)

func TestMakeFile(t *testing.T) {
	hello := func(w io.Writer) error {
		_, err := io.WriteString(w, "hello")
		return err
	}
	var out bytes.Buffer
	env := cli.Env{Stdout: &out}
	require.NoError(t, cli.MakeFile(env, "-", hello))
	require.Equal(t, "hello", out.String())
	require.ErrorAs(t, cli.MakeFile(cli.Env{Interactive: true}, "-", hello), new(*cli.UsageError))

	dir := t.TempDir()
	file := filepath.Join(dir, "made")
	require.NoError(t, cli.MakeFile(env, file, hello))
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "hello", string(text))
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode())

	bad := func(io.Writer) error { t.Error("MakeFile called write although it cannot create the file"); return nil }
	require.ErrorIs(t, cli.MakeFile(env, file, bad), fs.ErrExist)
	require.FileExists(t, file, "the existing file is kept")
	require.ErrorIs(t, cli.MakeFile(env, filepath.Join(dir, "none", "made"), bad), fs.ErrNotExist)
	require.ErrorIs(t, cli.MakeFile(env, filepath.Join(dir, strings.Repeat("x", 300)), bad), syscall.ENAMETOOLONG)
	require.NoError(t, cli.MakeFile(env, filepath.Join(t.TempDir(), "a"+strings.Repeat("é", 125)), hello))

	file = filepath.Join(dir, "half")
	why := errors.New("it is too little")
	require.ErrorIs(t, cli.MakeFile(env, file, func(w io.Writer) error { return errors.Join(hello(w), why) }), why)
	require.NoFileExists(t, file)

	// The file appears under its name only when it is complete. It does not replace a file that another command has
	// created meanwhile.
	require.ErrorIs(t, cli.MakeFile(env, file, func(io.Writer) error {
		require.NoFileExists(t, file)
		return cli.MakeFile(env, file, hello)
	}), fs.ErrExist)
	text, err = os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "hello", string(text))
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, left, 2)
}

// A full disk leaves no partial file. The test runs in a child process, since the limit on file size
// applies to all files of a process.
func TestMakeFileOnAFullDisk(t *testing.T) {
	const name = "LOGD_TEST_FILE"
	file := os.Getenv(name)
	if file == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^TestMakeFileOnAFullDisk$")
		child.Env = append(os.Environ(), name+"="+filepath.Join(t.TempDir(), "made"))
		out, err := child.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	var full syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &full))
	full.Cur = 4096
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &full))
	err := cli.MakeFile(cli.Env{}, file, func(w io.Writer) error {
		_, err := w.Write(make([]byte, 8192))
		return err
	})
	require.ErrorIs(t, err, syscall.EFBIG)
	require.NoFileExists(t, file)
}
