package main

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const thisPlatform = runtime.GOOS + "/" + runtime.GOARCH

var testRelease = release{goTool: "go", version: "v1.2.3", buildVCS: "false", time: time.Unix(1_700_000_000, 0)}

// enterProject changes into a new, tiny project with both programs and one dependency. Its files get the given mode.
// make dist-check does the same checks with the real programs, on all platforms.
func enterProject(t *testing.T, mode os.FileMode) {
	const program = "package main\n\nimport _ \"example.net/lib/copied/deep\"\n\nvar version string\n\nfunc main() { println(version) }\n"
	files := map[string]string{
		"go.mod":                  "module example.net/project\n\ngo 1.27\n\nrequire example.net/lib v1.0.0\n\nreplace example.net/lib => ./lib\n",
		"cmd/logd/main.go":        program,
		"cmd/logproxy/main.go":    program,
		"lib/go.mod":              "module example.net/lib\n",
		"lib/LICENSE.md":          "the licence of lib",
		"lib/NOTICE":              "the notice of lib",
		"lib/copied/COPYING":      "the licence of the copy",
		"lib/copied/deep/deep.go": "package deep\n",
		"lib/unused/LICENSE":      "the licence of an unused package",
	}
	for _, name := range documents {
		files[name] = "the text of " + name
	}
	t.Chdir(t.TempDir())
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -trimpath")
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(text), mode))
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

// unpack writes an archive's files below the current folder.
func unpack(t *testing.T, name string) {
	zip, err := gzip.NewReader(strings.NewReader(read(t, name)))
	require.NoError(t, err)
	for r := tar.NewReader(zip); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(t, err)
		require.True(t, header.ModTime.Equal(testRelease.time))
		if header.Typeflag == tar.TypeDir {
			require.NoError(t, os.Mkdir(header.Name, os.FileMode(header.Mode)))
			continue
		}
		data, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(header.Name, data, os.FileMode(header.Mode)))
	}
}

func TestAnArchiveHasProgramsLicencesAndAChecksum(t *testing.T) {
	enterProject(t, 0o644)
	require.NoError(t, testRelease.write(io.Discard, "out", []string{thisPlatform}))
	name := "logd_1.2.3_" + runtime.GOOS + "_" + runtime.GOARCH
	sums := read(t, "out/SHA256SUMS")
	require.Equal(t, fmt.Sprintf("%x  %s.tar.gz\n", sha256.Sum256([]byte(read(t, "out/"+name+".tar.gz"))), name), sums)

	unpack(t, "out/"+name+".tar.gz")
	for _, program := range programs {
		out, err := exec.Command("./" + name + "/" + program).CombinedOutput()
		require.NoError(t, err)
		require.Equal(t, "v1.2.3\n", string(out))
	}
	require.Equal(t, "the text of LICENSE", read(t, name+"/LICENSE"))
	text := read(t, name+"/THIRD_PARTY_NOTICES.txt")
	for _, want := range []string{"example.net/lib@v1.0.0: copied/COPYING", "the licence of lib", "the notice of lib", "the licence of the copy"} {
		require.Contains(t, text, want)
	}
	require.NotContains(t, text, "unused")

	enterProject(t, 0o600)
	require.NoError(t, testRelease.write(io.Discard, "out", []string{thisPlatform}))
	require.Equal(t, sums, read(t, "out/SHA256SUMS"), "another folder with other modes gives the same archive")
}

func TestAFailedRunWritesNoChecksums(t *testing.T) {
	enterProject(t, 0o644)
	require.ErrorContains(t, testRelease.write(io.Discard, "out", []string{"linux"}), "write it like linux/amd64")

	branch := testRelease
	branch.version = "feature/x"
	require.ErrorContains(t, branch.write(io.Discard, "out", []string{thisPlatform}), "leave out slashes")

	for _, name := range []string{"lib/LICENSE.md", "lib/NOTICE", "lib/copied/COPYING"} {
		require.NoError(t, os.Remove(name))
	}
	require.ErrorContains(t, testRelease.write(io.Discard, "out", []string{thisPlatform}), "example.net/lib has no licence file")
	require.NoFileExists(t, "out/SHA256SUMS")
}
