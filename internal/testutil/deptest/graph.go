package deptest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Module is the beginning of the path of every package in the module.
const Module = "github.com/logd-io/logd"

// Package is what the rules know about a package.
type Package struct {
	ImportPath string
	Doc        string   // synopsis of the package comment; test files do not count
	GoFiles    []string // built on this platform; no test files
	Imports    []string // direct, sorted; no imports of tests
}

// Graph holds packages by import path.
type Graph map[string]*Package

// Load returns all packages of the module in dir and everything that they import, as the go
// command lists them.
func Load(dir string) (Graph, error) {
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Doc,GoFiles,Imports", "./...")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // as for a release
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, stderr.Bytes())
	}
	g := Graph{}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p Package
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return g, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		g[p.ImportPath] = &p
	}
}

// Ours returns the sorted paths of the module's own packages, relative to the module's root.
func (g Graph) Ours() []string {
	var ours []string
	for path := range g {
		if rel, ok := Rel(path); ok {
			ours = append(ours, rel)
		}
	}
	slices.Sort(ours)
	return ours
}

// Rel returns the path of a package within the module. ok is false for packages of other modules.
func Rel(importPath string) (rel string, ok bool) {
	return strings.CutPrefix(importPath, Module+"/")
}

// Match returns whether an import path matches a pattern. A pattern is a path within the module
// ("pkg/vfs") or outside ("github.com/hashicorp/raft"). If it ends in "/...", it also matches
// everything below.
func Match(pattern, importPath string) bool {
	if rel, ok := Rel(importPath); ok {
		importPath = rel
	}
	if tree, ok := strings.CutSuffix(pattern, "/..."); ok {
		return importPath == tree || strings.HasPrefix(importPath, tree+"/")
	}
	return importPath == pattern
}

// MatchAny returns whether an import path matches one of the patterns.
func MatchAny(patterns []string, importPath string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return Match(p, importPath) })
}

// Path returns a shortest chain of imports from one package to another that target accepts,
// including both. It returns nil if there is none. A package does not reach itself.
func (g Graph) Path(from string, target func(importPath string) bool) []string {
	cameFrom := map[string]string{from: ""}
	for queue := []string{from}; len(queue) > 0; queue = queue[1:] {
		at, ok := g[queue[0]]
		if !ok {
			continue
		}
		for _, next := range at.Imports {
			if _, seen := cameFrom[next]; seen {
				continue
			}
			cameFrom[next] = at.ImportPath
			if target(next) {
				return chain(cameFrom, next)
			}
			queue = append(queue, next)
		}
	}
	return nil
}

func chain(cameFrom map[string]string, last string) []string {
	var path []string
	for at := last; at != ""; at = cameFrom[at] {
		if rel, ok := Rel(at); ok {
			path = append(path, rel)
		} else {
			path = append(path, at)
		}
	}
	slices.Reverse(path)
	return path
}
