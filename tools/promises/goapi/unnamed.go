package main

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
)

// unnamed lists the module's internal types that the importable ones among the packages name in a signature, and give no alias.
func unnamed(module string, packages map[string]*types.Package) (missing []string) {
	ours := newExposure(module)
	users := map[*types.TypeName]types.Object{}
	aliased := map[*types.TypeName]bool{}
	for _, path := range slices.Sorted(maps.Keys(packages)) {
		if isInternal(path) {
			continue
		}
		scope := packages[path].Scope()
		for _, name := range scope.Names() {
			o := scope.Lookup(name)
			if _, isConstant := o.(*types.Const); isConstant || !o.Exported() {
				continue
			}
			h := newExposure(path) // it stops at the types of other packages
			h.walk(o.Type())
			for t := range h.seen {
				if named, ok := t.(*types.Named); ok && ours.isInModule(named.Obj()) && isInternal(named.Obj().Pkg().Path()) {
					users[named.Obj()] = o
				}
			}
			if declared, ok := o.(*types.TypeName); ok && declared.IsAlias() {
				if named, ok := types.Unalias(o.Type()).(*types.Named); ok {
					aliased[named.Obj()] = true
				}
			}
		}
	}
	for t, user := range users {
		if !aliased[t] {
			missing = append(missing, fmt.Sprintf("%s: %s needs an alias for %s.%s", user.Pkg().Path(), user.Name(), t.Pkg().Name(), t.Name()))
		}
	}
	slices.Sort(missing)
	return missing
}
