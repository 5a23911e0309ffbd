// Command planted shows that the tests catch the bugs that they are meant for. It plants each bug with
// "go test -overlay", so production code contains none of them. Run it in the root of the checkout:
//
//	go run ./test/crash/planted [-v] [name ...]
//
// A name may be a pattern, such as 'disk-*'. Each bug is a file <name>.bug in this folder:
//
//	# A truncation removes committed entries.
//	check: test/crash TestBriefWorkloads
//	expect: VIOLATION \((calls|crash)\)
//
//	file: pkg/commitlog/log_truncate.go
//	old: from <= c {
//	new: from <= c && !PLANTED {
//
// The old text must occur exactly once in its file. Consecutive old or new lines form one text, and a bug may have
// several replacements and files. PLANTED stands for a condition that is true only in this bug's run. That lets one
// build serve all bugs, so the new text must behave like the old one while PLANTED is false.
//
// A bug is caught if its check passes without the bug, and fails with it, with output that matches the regular
// expression in expect. A build failure, a panic, a timeout or any other failure does not count.
//
// For a randomized check, the line "seeds: 40" tries its subtests 1 to 40 until one catches the bug.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

func main() {
	verbose := flag.Bool("v", false, "print the output of each check")
	flag.Parse()
	bugs, err := load("test/crash/planted", flag.Args())
	if err == nil {
		err = run(os.Stdout, ".", bugs, *verbose)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "planted:", err)
		os.Exit(1)
	}
}

// run plants the bugs in the module at root, and prints a line for each. It returns an error unless all are caught.
func run(w io.Writer, root string, bugs []bug, verbose bool) (err error) {
	tmp, err := os.MkdirTemp("", "logd-planted-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	r := runner{root: root, binaries: map[string]string{}, passed: map[check]bool{}}
	if err := r.build(tmp, bugs); err != nil {
		return err
	}
	missed := 0
	for _, b := range bugs {
		began := time.Now()
		c, output, err := r.catch(b)
		verdict := "caught"
		detail := strings.Join(strings.Fields(b.expect.FindString(output)), " ")
		if err != nil {
			verdict = "MISSED"
			detail = err.Error()
			missed++
		}
		fmt.Fprintf(w, "%s  %-36s %5.1f s  %s: %s\n", verdict, b.name, time.Since(began).Seconds(), c.test, detail)
		if err != nil || verbose {
			fmt.Fprintf(w, "%s%s\n", b.description, output)
		}
	}
	if missed > 0 {
		return fmt.Errorf("%d of %d bugs were not caught", missed, len(bugs))
	}
	return nil
}

// runner builds and runs checks.
type runner struct {
	root     string
	binaries map[string]string // test binaries, by the directory of their package
	passed   map[check]bool    // the checks that have passed without a bug
}

// build compiles the bugs into one test binary for each package that has a check.
func (r *runner) build(tmp string, bugs []bug) error {
	files, err := plant(r.root, bugs)
	if err != nil {
		return err
	}
	overlay, err := writeOverlay(tmp, files)
	if err != nil {
		return err
	}
	for _, b := range bugs {
		if r.binaries[b.check.dir] != "" {
			continue
		}
		binary := filepath.Join(tmp, b.name+".test")
		cmd := exec.Command("go", "test", "-c", "-vet", "off", "-overlay", overlay, "-o", binary, "./"+b.check.dir)
		cmd.Dir = r.root
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", b.check.dir, err, out)
		}
		r.binaries[b.check.dir] = binary
	}
	return nil
}

// catch tries the bug's checks until one fails as expected. It returns the last check that it ran and its output, and
// an error unless that check has caught the bug.
func (r *runner) catch(b bug) (c check, out string, err error) {
	for _, c = range b.checks() {
		out, err = r.test(c, b.name)
		var exit *exec.ExitError
		switch {
		case err == nil && !c.hasResult("PASS", out):
			return c, out, errors.New("did not run")
		case err == nil:
			err = errors.New("passes with the bug")
		case !errors.As(err, &exit) || exit.ExitCode() != 1: // a panic or a timeout exits with 2
			return c, out, fmt.Errorf("did not finish: %w", err)
		case !c.hasResult("FAIL", out) || !b.expect.MatchString(out):
			err = fmt.Errorf("fails, but not with %q", b.expect)
		case r.passed[c]:
			return c, out, nil
		default:
			// A check that always fails would otherwise seem to catch every bug.
			if clean, err := r.test(c, "none"); err != nil || !c.hasResult("PASS", clean) {
				return c, clean, errors.New("does not pass without the bug")
			}
			r.passed[c] = true
			return c, out, nil
		}
	}
	return c, out, err
}

// test runs a check with the named bug switched on.
func (r *runner) test(c check, name string) (string, error) {
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(c.test), "/", "$/^") + "$"
	cmd := exec.Command(r.binaries[c.dir], "-test.v", "-test.timeout", "10m", "-test.run", pattern)
	cmd.Dir = filepath.Join(r.root, c.dir)
	cmd.Env = append(cmd.Environ(), bugVariable+"="+name)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
