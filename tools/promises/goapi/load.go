package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/txtar"
)

// importable returns the paths of the packages that match the patterns and that another module can import, and the path of
// their module.
func importable(patterns []string) (selected []string, module string, _ error) {
	listed, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedFiles | packages.NeedModule}, patterns...)
	for _, p := range listed {
		for _, e := range p.Errors {
			err = errors.Join(err, e)
		}
		hasOnlyTests := len(p.GoFiles) == 0
		if p.Name == "main" || isInternal(p.PkgPath) || hasOnlyTests {
			continue
		}
		selected = append(selected, p.PkgPath)
		if p.Module != nil {
			module = p.Module.Path
		}
	}
	return selected, module, err
}

func isInternal(path string) bool { return strings.Contains("/"+path+"/", "/internal/") }

// load returns the current source's packages with these import paths.
func load(importPaths []string) (map[string]*types.Package, error) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes}, importPaths...)
	found := map[string]*types.Package{}
	for _, p := range loaded {
		for _, e := range p.Errors {
			err = errors.Join(err, e)
		}
		found[p.PkgPath] = p.Types
	}
	return found, err
}

// write saves a baseline of the packages that match the patterns. The file is a txtar archive with one stub per package.
func write(file string, patterns []string) error {
	selected, module, err := importable(patterns)
	if err != nil {
		return err
	}
	promised, err := load(selected)
	if err != nil {
		return err
	}
	// A package that is not loaded by name contains only the declarations that other packages refer to.
	exposed := exposedNames(module, slices.Collect(maps.Values(promised)))
	complete, err := load(paths(exposed))
	if err != nil {
		return err
	}
	maps.DeleteFunc(complete, func(path string, _ *types.Package) bool { return promised[path] == nil })
	exposed = exposedNames(module, slices.Collect(maps.Values(complete)))
	archive := &txtar.Archive{Comment: []byte("What importers see of the last release. make release-baseline writes it.\n\n")}
	all := slices.SortedFunc(maps.Keys(exposed), func(a, b *types.Package) int { return strings.Compare(a.Path(), b.Path()) })
	for _, p := range all {
		text, err := stubOf(p, exposed[p])
		if err != nil {
			return fmt.Errorf("%s: %w", p.Path(), err)
		}
		archive.Files = append(archive.Files, txtar.File{Name: p.Path(), Data: text})
	}
	return os.WriteFile(file, txtar.Format(archive), 0o644)
}

func paths[V any](packages map[*types.Package]V) (all []string) {
	for p := range packages {
		all = append(all, p.Path())
	}
	return all
}

// baseline type-checks the stubs of a release. Their imports from other modules resolve to the
// current versions.
type baseline struct {
	fset    *token.FileSet
	files   map[string]*ast.File
	checked map[string]*types.Package
	others  map[string]*types.Package
}

func read(file string) (map[string]*types.Package, error) {
	archive, err := txtar.ParseFile(file)
	if err != nil {
		return nil, err
	}
	packages, err := typeCheck(archive)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return packages, nil
}

// typeCheck type-checks the stubs in archive and returns their packages.
func typeCheck(archive *txtar.Archive) (map[string]*types.Package, error) {
	b := &baseline{fset: token.NewFileSet(), files: map[string]*ast.File{}, checked: map[string]*types.Package{}}
	imported := map[string]bool{}
	for _, f := range archive.Files {
		parsed, err := parser.ParseFile(b.fset, f.Name, f.Data, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		b.files[f.Name] = parsed
		for _, i := range parsed.Imports {
			imported[strings.Trim(i.Path.Value, `"`)] = true
		}
	}
	maps.DeleteFunc(imported, func(p string, _ bool) bool { return b.files[p] != nil })
	if len(imported) > 0 {
		var err error
		b.others, err = load(slices.Sorted(maps.Keys(imported)))
		if err != nil {
			return nil, fmt.Errorf("load the baseline's imports: %w", err)
		}
	}
	for path := range b.files {
		if _, err := b.Import(path); err != nil {
			return nil, err
		}
	}
	return b.checked, nil
}

// Import implements [types.Importer].
func (b *baseline) Import(path string) (*types.Package, error) {
	if p := b.checked[path]; p != nil {
		return p, nil
	}
	f := b.files[path]
	if f == nil {
		if p := b.others[path]; p != nil {
			return p, nil
		}
		return nil, fmt.Errorf("package %s not found", path)
	}
	p, err := (&types.Config{Importer: b, IgnoreFuncBodies: true}).Check(path, b.fset, []*ast.File{f}, nil)
	b.checked[path] = p
	return p, err
}

// typeCheckSource returns the errors that compiling the packages and their imports for GOOS would report. It takes seconds,
// while a build for another system compiles every dependency again.
func typeCheckSource(patterns []string) error {
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax}, patterns...)
	packages.Visit(loaded, nil, func(p *packages.Package) {
		for _, e := range p.Errors {
			err = errors.Join(err, e)
		}
	})
	return err
}
