package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// bugVariable is the environment variable that names the bug to switch on.
const bugVariable = "LOGD_TEST_PLANTED"

// bug is the content of a .bug file.
type bug struct {
	name, description string
	check             check
	seeds             int // how many numbered subtests of the check to try; 0: run it whole
	expect            *regexp.Regexp
	replacements      []replacement
}

// check is a test or subtest, and the directory of its package.
type check struct{ dir, test string }

// hasResult reports whether the output of a test binary gives the check this result, PASS or FAIL.
func (c check) hasResult(result, output string) bool {
	return strings.Contains(output, "--- "+result+": "+c.test+" (")
}

// checks returns the checks of which one must catch the bug.
func (b bug) checks() (all []check) {
	if b.seeds <= 0 {
		return []check{b.check}
	}
	for seed := range b.seeds {
		all = append(all, check{b.check.dir, fmt.Sprint(b.check.test, "/", seed+1)})
	}
	return all
}

type replacement struct {
	file     string
	old, new []string // lines
}

// load reads the bugs in dir whose names match a pattern, or all bugs if there is no pattern.
func load(dir string, patterns []string) ([]bug, error) {
	if len(patterns) == 0 {
		patterns = []string{"*"}
	}
	var paths []string
	for _, p := range patterns {
		found, err := filepath.Glob(filepath.Join(dir, p+".bug"))
		if err != nil || len(found) == 0 {
			return nil, fmt.Errorf("no bug in %s matches %q", dir, p)
		}
		paths = append(paths, found...)
	}
	slices.Sort(paths)
	var bugs []bug
	for _, path := range slices.Compact(paths) {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		b, err := parse(strings.TrimSuffix(filepath.Base(path), ".bug"), string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		bugs = append(bugs, b)
	}
	return bugs, nil
}

func parse(name, text string) (b bug, err error) {
	b.name = name
	var file, previous string
	for line := range strings.SplitSeq(text, "\n") {
		key, value, _ := strings.Cut(line, " ")
		last := len(b.replacements) - 1
		switch {
		case line == "":
		case key == "#":
			b.description += value + "\n"
		case key == "check:":
			b.check.dir, b.check.test, _ = strings.Cut(value, " ")
		case key == "expect:" && value != "":
			b.expect, err = regexp.Compile(value)
		case key == "seeds:":
			b.seeds, err = strconv.Atoi(value)
		case key == "file:":
			file = value
		case key == "old:" && previous == key:
			b.replacements[last].old = append(b.replacements[last].old, value)
		case key == "old:" && file != "":
			b.replacements = append(b.replacements, replacement{file: file, old: []string{value}})
		case key == "new:" && last >= 0:
			b.replacements[last].new = append(b.replacements[last].new, value)
		default:
			err = errors.New("unexpected line")
		}
		if err != nil {
			return b, fmt.Errorf("%q: %w", line, err)
		}
		previous = key
	}
	hasCheck := b.check.test != "" && b.expect != nil
	if b.description == "" || !hasCheck || len(b.replacements) == 0 {
		return b, errors.New("a bug needs a description, a check, an expected message and a replacement")
	}
	return b, nil
}

// plant returns the source files that the bugs change or add, by their paths below root.
func plant(root string, bugs []bug) (map[string]string, error) {
	files := map[string]string{}
	for _, b := range bugs {
		for _, r := range b.replacements {
			if err := r.apply(root, b.name, files); err != nil {
				return nil, fmt.Errorf("%s.bug does not apply to %s: %w", b.name, r.file, err)
			}
		}
	}
	return files, nil
}

// apply makes the replacement in files, and gives its package the variable that PLANTED reads.
func (r replacement) apply(root, name string, files map[string]string) error {
	source, ok := files[r.file]
	if !ok {
		data, err := os.ReadFile(filepath.Join(root, r.file))
		if err != nil {
			return err
		}
		source = string(data)
	}
	old := strings.Join(r.old, "\n")
	if n := strings.Count(source, old); n != 1 {
		return fmt.Errorf("%q occurs %d times, not once", old, n)
	}
	before, after, _ := strings.Cut(source, old)
	planted := strings.Join(r.new, "\n")
	if capturesCondition(before, planted, after) {
		return fmt.Errorf("%q is part of a longer condition, which would change even without the bug; add parentheses", old)
	}
	condition := fmt.Sprintf("(plantedBug == %q)", name)
	source = before + strings.ReplaceAll(planted, "PLANTED", condition) + after
	syntax, err := parser.ParseFile(token.NewFileSet(), r.file, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	files[r.file] = source
	files[filepath.Join(filepath.Dir(r.file), "planted_overlay.go")] =
		fmt.Sprintf(`package %s; import "os"; var plantedBug = os.Getenv(%q)`, syntax.Name, bugVariable)
	return nil
}

// capturesCondition reports whether PLANTED would bind to a condition beside its replacement. In "a || PLANTED && b", the
// code has lost b in the checks of all other bugs too.
func capturesCondition(before, planted, after string) bool {
	capturesNext := strings.HasSuffix(planted, "|| PLANTED") && strings.HasPrefix(strings.TrimSpace(after), "&&")
	capturesPrevious := strings.HasPrefix(planted, "PLANTED ||") && strings.HasSuffix(strings.TrimSpace(before), "&&")
	return capturesNext || capturesPrevious
}

// writeOverlay writes the files into dir, and returns the argument for go's -overlay flag.
func writeOverlay(dir string, files map[string]string) (string, error) {
	replace := map[string]string{}
	for path, source := range files {
		planted := filepath.Join(dir, strconv.Itoa(len(replace))+"-"+filepath.Base(path))
		if err := os.WriteFile(planted, []byte(source), 0o600); err != nil {
			return "", err
		}
		replace[path] = planted
	}
	data, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, data, 0o600)
}
