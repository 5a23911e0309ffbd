package main

import (
	"go/types"
	"strings"
)

// exposure collects the types that an importer of the promised packages can reach, by package and name.
type exposure struct {
	module string
	types  map[*types.Package]map[string]bool
	seen   map[types.Type]bool
}

func newExposure(module string) *exposure {
	return &exposure{module: module, types: map[*types.Package]map[string]bool{}, seen: map[types.Type]bool{}}
}

// exposedNames returns the names in module that importers can reach from packages. The result has all exported
// names of the promised packages. From other packages, it has the types that a promised package names in a
// signature, a field, a variable or a constant, and the types that are reachable from those.
func exposedNames(module string, packages []*types.Package) map[*types.Package]map[string]bool {
	h := newExposure(module)
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				h.add(o)
				h.walk(o.Type())
			}
		}
	}
	return h.types
}

func (h *exposure) add(o types.Object) {
	if h.types[o.Pkg()] == nil {
		h.types[o.Pkg()] = map[string]bool{}
	}
	h.types[o.Pkg()][o.Name()] = true
}

func (h *exposure) isInModule(o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path()+"/", h.module+"/")
}

// addConstants adds the exported constants of type t.
func (h *exposure) addConstants(t *types.Named) {
	scope := t.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), t) {
			h.add(c)
		}
	}
}

// isVisibleField reports whether importers can use a field. They cannot name the types of packages in "internal"
// folders.
func isVisibleField(f *types.Var) bool {
	if f.Embedded() {
		return true
	}
	named, ok := f.Type().(*types.Named)
	return f.Exported() && !(ok && named.Obj().Pkg() != nil && isInternal(named.Obj().Pkg().Path()))
}

func (h *exposure) walk(t types.Type) {
	if t == nil || h.seen[t] {
		return
	}
	h.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		if h.isInModule(t.Obj()) {
			h.add(t.Obj())
		}
		h.walk(t.Rhs())
	case *types.Named:
		for a := range t.TypeArgs().Types() {
			h.walk(a)
		}
		if !h.isInModule(t.Obj()) {
			return
		}
		h.add(t.Obj())
		for m := range t.Methods() {
			if m.Exported() {
				h.walk(m.Type())
			}
		}
		h.addConstants(t)
		h.walk(t.Underlying())
	case *types.Struct:
		for f := range t.Fields() {
			if isVisibleField(f) {
				h.walk(f.Type())
			}
		}
	case *types.Union:
		for term := range t.Terms() {
			h.walk(term.Type())
		}
	case *types.Interface:
		for e := range t.EmbeddedTypes() {
			h.walk(e)
		}
		for m := range t.Methods() {
			if m.Exported() {
				h.walk(m.Type())
			}
		}
	case *types.Signature:
		h.walk(t.Params())
		h.walk(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			h.walk(v.Type())
		}
	case *types.Map:
		h.walk(t.Key())
		h.walk(t.Elem())
	case interface{ Elem() types.Type }: // pointers, slices, arrays, channels
		h.walk(t.Elem())
	}
}
