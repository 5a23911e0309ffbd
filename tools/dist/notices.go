package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// The standard library has the same licence file as golang.org/x/sys. That copy is used because installations of Go
// keep theirs in different places, or omit it.
const noticesPreamble = `logd and logproxy contain the Go modules below, each under its own licence. They also contain Go's standard
library, whose licence is the same as that of golang.org/x/sys.

The modules are unchanged. Their source, including that under the Mozilla Public License, is available by
"go mod download <module>@<version>".
`

// noticeName matches the files that a licence can oblige us to pass on, such as LICENSE.md and NOTICE.
var noticeName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents)`)

// module is a dependency of the programs.
type module struct {
	Path, Version, Dir string
	Main               bool

	// folders has the linked packages' folders and their parents, relative to Dir. A package that was copied from
	// another project has its own licence there.
	folders map[string]bool
}

// linkedModules returns the dependencies that the packages of pattern link on a platform, sorted by path.
func linkedModules(t toolchain, pattern string) ([]*module, error) {
	out, err := t.run("list", "-deps", "-json=ImportPath,Module", pattern)
	if err != nil {
		return nil, err
	}
	byPath := map[string]*module{}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var pkg struct {
			ImportPath string
			Module     *module
		}
		if err := d.Decode(&pkg); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		if pkg.Module == nil || pkg.Module.Main {
			continue
		}
		m := byPath[pkg.Module.Path]
		if m == nil {
			m = pkg.Module
			m.folders = map[string]bool{".": true}
			byPath[m.Path] = m
		}
		for folder := path.Clean("." + strings.TrimPrefix(pkg.ImportPath, m.Path)); folder != "."; folder = path.Dir(folder) {
			m.folders[folder] = true
		}
	}
	return slices.SortedFunc(maps.Values(byPath), func(a, b *module) int { return strings.Compare(a.Path, b.Path) }), nil
}

// notices returns the licences and notices of the modules as one text. A module without any is an error.
func notices(modules []*module) ([]byte, error) {
	out := bytes.NewBufferString(noticesPreamble)
	for _, m := range modules {
		names, err := m.noticeFiles()
		if err != nil {
			return nil, err
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("%s has no licence file in %s, so it cannot be distributed", m.Path, m.Dir)
		}
		for _, name := range names {
			text, err := os.ReadFile(filepath.Join(m.Dir, name))
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(out, "\n======== %s@%s: %s\n\n%s\n", m.Path, m.Version, name, bytes.TrimRight(text, "\r\n"))
		}
	}
	return out.Bytes(), nil
}

// noticeFiles returns the module's licences and notices, relative to its folder and in a fixed order.
func (m *module) noticeFiles() ([]string, error) {
	var names []string
	for _, folder := range slices.Sorted(maps.Keys(m.folders)) {
		entries, err := os.ReadDir(filepath.Join(m.Dir, folder))
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if !e.IsDir() && noticeName.MatchString(e.Name()) && path.Ext(e.Name()) != ".go" {
				names = append(names, path.Join(folder, e.Name()))
			}
		}
	}
	return names, nil
}
