// Package gobuild builds the programs that tests start. It links only the standard library, so
// that the modules below test can use it without further requirements.
package gobuild

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Command returns a go build command that runs in dir. The output path out is a file or an existing directory. args
// are further flags and the packages. It leaves out debug information, which is slow to link.
func Command(dir, out string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", append([]string{"build", "-ldflags=-w", "-o", out}, args...)...)
	cmd.Dir = dir
	return cmd
}

// Run runs a build. Its error contains the compiler's output.
func Run(build *exec.Cmd) error {
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	return nil
}

// Programs builds logd and logproxy into the existing directory bin. It builds in the root of the checkout, with the
// go.mod that releases use. args are further flags, then further packages relative to the checkout.
func Programs(bin string, args ...string) error {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/logd-io/logd").Output()
	if err != nil {
		return fmt.Errorf("look for the checkout: %w", err)
	}
	return Run(Command(strings.TrimSpace(string(root)), bin, slices.Concat(args, []string{"./cmd/logd", "./cmd/logproxy"})...))
}

// Suite is the tests of a package and the build that they need.
type Suite struct {
	M     interface{ Run() int } // a testing.M
	Build func(bin string) error
}

// Run calls Build with a temporary directory, runs the tests and removes the directory. It returns
// the exit code for TestMain.
func (s Suite) Run() (code int) {
	bin, err := os.MkdirTemp("", "logd-test-")
	if err == nil {
		if err = s.Build(bin); err == nil {
			code = s.M.Run()
		}
		err = errors.Join(err, os.RemoveAll(bin))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}
