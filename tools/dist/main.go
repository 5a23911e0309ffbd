// Command dist builds logd and logproxy for each platform, and writes their archives and the file SHA256SUMS.
// make dist runs it in the root of the source, with the flags of all builds in GOFLAGS.
//
// The same source, version and Go toolchain give the same bytes, on any machine.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// documents are the files of the source that each archive contains.
var documents = []string{"CHANGELOG.md", "LICENSE", "README.md", "SECURITY.md"}

var programs = []string{"logd", "logproxy"}

// release is what all archives share.
type release struct {
	goTool   string
	version  string
	buildVCS string    // the value of go build's -buildvcs
	time     time.Time // of every file in an archive
}

func main() {
	var r release
	flag.StringVar(&r.goTool, "go", "go", "the go command")
	flag.StringVar(&r.version, "version", "", "the version of the programs")
	flag.StringVar(&r.buildVCS, "buildvcs", "auto", "whether the programs record their commit, as for go build")
	epoch := flag.Int64("time", 1, "the time of the files, in seconds since 1970")
	out := flag.String("out", "bin/dist", "the folder for the archives")
	flag.Parse()
	r.time = time.Unix(*epoch, 0)
	if r.version == "" || flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: dist -version <version> [options] <system>/<architecture>...")
		os.Exit(2)
	}
	if err := r.write(os.Stdout, *out, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// write writes an archive for each platform into dir. It writes the checksums last, so a failed run leaves none.
func (r release) write(progress io.Writer, dir string, platforms []string) error {
	if strings.ContainsAny(r.version, "/\\ \t\n") {
		return fmt.Errorf("the version %q cannot be part of a file's name: leave out slashes and spaces", r.version)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var sums strings.Builder
	for _, platform := range platforms {
		system, architecture, ok := strings.Cut(platform, "/")
		if !ok || system == "" || architecture == "" {
			return fmt.Errorf("%q is not a platform: write it like linux/amd64", platform)
		}
		files, err := r.contents(toolchain{r.goTool, system, architecture})
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		name := fmt.Sprintf("logd_%s_%s_%s", strings.TrimPrefix(r.version, "v"), system, architecture)
		data, err := archive(name, r.time, files)
		if err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
		path := filepath.Join(dir, name+".tar.gz")
		if err := os.WriteFile(path, data, 0o644); err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(data), filepath.Base(path))
		fmt.Fprintln(progress, path)
	}
	return os.WriteFile(filepath.Join(dir, "SHA256SUMS"), []byte(sums.String()), 0o644)
}

// contents builds the programs for one platform, and returns the files of its archive.
func (r release) contents(t toolchain) ([]file, error) {
	bin, err := os.MkdirTemp("", "logd-dist-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(bin) //nolint:errcheck // a leftover temporary folder does not harm the archive
	_, err = t.run("build", "-buildvcs="+r.buildVCS, "-ldflags", "-s -w -X main.version="+r.version, "-o", bin, "./cmd/...")
	if err != nil {
		return nil, err
	}
	var files []file
	for _, name := range programs {
		data, err := os.ReadFile(filepath.Join(bin, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file{name, 0o755, data})
	}
	for _, name := range documents {
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		files = append(files, file{name, 0o644, data})
	}
	modules, err := linkedModules(t, "./cmd/...")
	if err != nil {
		return nil, err
	}
	text, err := notices(modules)
	if err != nil {
		return nil, err
	}
	return append(files, file{"THIRD_PARTY_NOTICES.txt", 0o644, text}), nil
}

// toolchain is the go command for one platform.
type toolchain struct{ goTool, system, architecture string }

// run returns the output of the go command.
func (t toolchain) run(args ...string) ([]byte, error) {
	cmd := exec.Command(t.goTool, args...)
	// The user's environment could ask for newer processors, on which alone the programs would then run.
	cmd.Env = append(os.Environ(), "GOOS="+t.system, "GOARCH="+t.architecture, "GOAMD64=v1", "GOARM64=v8.0", "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w", args[0], err)
	}
	return out, nil
}
