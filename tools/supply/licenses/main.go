// Command licenses prints a Markdown list of the modules that the given programs link, with their licences. It fails
// if a licence is unknown or not permissive enough to ship in a binary.
//
//	licenses <module dir> <package>...
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/licensecheck"
)

// allowed lists the licences under which a module may be linked into our programs. MPL-2.0 requires only that the
// source of the licensed files is available, and that source is already public.
var allowed = []string{"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "MPL-2.0", "Unicode-DFS-2016"}

// minMatchPercent is the percentage of a file that must match known licences.
const minMatchPercent = 75

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: licenses <module dir> <package>...")
		os.Exit(2)
	}
	if err := run(os.Stdout, os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "licenses:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, dir string, packages []string) error {
	mods, err := modules(dir, packages)
	if err != nil {
		return err
	}
	var errs []error
	byLicence := map[string][]string{} // modules by their licences
	for _, path := range slices.Sorted(maps.Keys(mods)) {
		ids, err := licenses(mods[path])
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", path, err))
			continue
		}
		all := strings.Join(ids, ", ")
		byLicence[all] = append(byLicence[all], path)
	}
	fmt.Fprint(out, "| modules | licence |\n|---|---|\n")
	for _, ids := range slices.Sorted(maps.Keys(byLicence)) {
		fmt.Fprintf(out, "| %s | %s |\n", strings.Join(byLicence[ids], ", "), ids)
	}
	return errors.Join(errs...)
}

// modules returns the folders of the modules that packages need, by module path. It omits the main module
// and Go's standard library.
func modules(dir string, packages []string) (map[string]string, error) {
	cmd := exec.Command("go", append([]string{"list", "-deps", "-json=Module"}, packages...)...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	data, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	mods := map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(data)); ; {
		var p struct {
			Module *struct {
				Path, Dir string
				Main      bool
			}
		}
		switch err := dec.Decode(&p); {
		case errors.Is(err, io.EOF):
			return mods, nil
		case err != nil:
			return nil, err
		case p.Module != nil && !p.Module.Main:
			mods[p.Module.Path] = p.Module.Dir
		}
	}
}

// licenses returns the SPDX identifiers of the licences in a module's root.
func licenses(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, e := range entries {
		name := strings.ToUpper(e.Name())
		if e.IsDir() || !strings.HasPrefix(name, "LICEN") && !strings.HasPrefix(name, "COPYING") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		found := licensecheck.Scan(text)
		if found.Percent < minMatchPercent {
			return nil, fmt.Errorf("%s: only %.0f %% of the file matches a known licence", e.Name(), found.Percent)
		}
		for _, m := range found.Match {
			if !slices.Contains(ids, m.ID) {
				ids = append(ids, m.ID)
			}
		}
	}
	if len(ids) == 0 {
		return nil, errors.New("no licence found")
	}
	for _, id := range ids {
		if !slices.Contains(allowed, id) {
			return nil, fmt.Errorf("%s is not an allowed licence: %s", id, strings.Join(allowed, ", "))
		}
	}
	slices.Sort(ids)
	return ids, nil
}
