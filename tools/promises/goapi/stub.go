package main

import (
	"bytes"
	"fmt"
	"go/constant"
	"go/format"
	"go/types"
	"maps"
	"path"
	"slices"
	"strings"
)

// stub writes Go source that declares a package's names as importers see them. Functions have no body, and
// structs lack their hidden fields.
type stub struct {
	pkg     *types.Package
	imports map[string]string // local name by path
	body    bytes.Buffer
}

func stubOf(pkg *types.Package, names map[string]bool) ([]byte, error) {
	s := &stub{pkg: pkg, imports: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		s.declare(pkg.Scope().Lookup(name))
	}
	var out bytes.Buffer
	fmt.Fprintf(&out, "package %s\n\n", pkg.Name())
	for _, p := range slices.Sorted(maps.Keys(s.imports)) {
		fmt.Fprintf(&out, "import %s %q\n", s.imports[p], p)
	}
	out.WriteByte('\n')
	out.Write(s.body.Bytes())
	text, err := format.Source(out.Bytes())
	if err != nil {
		return nil, fmt.Errorf("%w in:\n%s", err, &out)
	}
	return text, nil
}

// qualify returns the name under which the stub imports p.
func (s *stub) qualify(p *types.Package) string {
	if p == s.pkg {
		return ""
	}
	name := s.imports[p.Path()]
	if name == "" {
		taken := slices.Collect(maps.Values(s.imports))
		name = p.Name()
		for slices.Contains(taken, name) || s.pkg.Scope().Lookup(name) != nil {
			name = strings.NewReplacer("-", "", ".", "").Replace(path.Base(path.Dir(p.Path()))) + name
		}
		s.imports[p.Path()] = name
	}
	return name
}

func (s *stub) typ(t types.Type) string { return types.TypeString(visible(t), s.qualify) }

func (s *stub) declare(o types.Object) {
	switch o := o.(type) {
	case *types.Const:
		typ := ""
		if b, ok := o.Type().(*types.Basic); !ok || b.Info()&types.IsUntyped == 0 {
			typ = s.typ(o.Type())
		}
		value := o.Val().ExactString()
		if o.Val().Kind() == constant.Float {
			value = "1.0*" + value // avoids integer division, since the value may be a fraction such as 1/3
		}
		fmt.Fprintf(&s.body, "const %s %s = %s\n", o.Name(), typ, value)
	case *types.Var:
		fmt.Fprintf(&s.body, "var %s %s\n", o.Name(), s.typ(o.Type()))
	case *types.Func:
		s.function("", o)
	case *types.TypeName:
		s.typeName(o)
	}
}

func (s *stub) typeName(o *types.TypeName) {
	if o.IsAlias() {
		fmt.Fprintf(&s.body, "type %s = %s\n", o.Name(), s.typ(types.Unalias(o.Type())))
		return
	}
	named, ok := o.Type().(*types.Named)
	if !ok {
		return
	}
	var params string
	if list := named.TypeParams(); list.Len() > 0 {
		var each []string
		for p := range list.TypeParams() {
			each = append(each, p.Obj().Name()+" "+s.typ(p.Constraint()))
		}
		params = "[" + strings.Join(each, ", ") + "]"
	}
	fmt.Fprintf(&s.body, "type %s%s %s\n", o.Name(), params, s.typ(named.Underlying()))
	if types.IsInterface(named) {
		return
	}
	methods := slices.Collect(named.Methods())
	slices.SortFunc(methods, func(a, b *types.Func) int { return strings.Compare(a.Name(), b.Name()) })
	for _, m := range methods {
		if m.Exported() {
			s.function("("+s.typ(m.Signature().Recv().Type())+") ", m)
		}
	}
}

func (s *stub) function(receiver string, f *types.Func) {
	fmt.Fprintf(&s.body, "func %s%s", receiver, f.Name())
	sig := f.Signature()
	if sig.TypeParams().Len() == 0 { // type parameters cannot be bound to a second signature
		sig = types.NewSignatureType(nil, nil, nil, sig.Params(), withoutNames(sig.Results()), sig.Variadic())
	}
	types.WriteSignature(&s.body, sig, s.qualify)
	if sig.TypeParams().Len() > 0 {
		s.body.WriteString(" {}") // a generic function must have a body
	}
	s.body.WriteByte('\n')
}

// withoutNames removes the names of results. The compiler's export data may lack the name of a blank result, and a list
// in which only some results have names does not parse.
func withoutNames(results *types.Tuple) *types.Tuple {
	var vars []*types.Var
	for v := range results.Variables() {
		vars = append(vars, types.NewParam(0, nil, "", v.Type()))
	}
	return types.NewTuple(vars...)
}

// visible replaces all hidden fields of a struct by a single one, which is comparable if all of them are.
// It returns any other type unchanged.
func visible(t types.Type) types.Type {
	st, ok := t.(*types.Struct)
	if !ok {
		return t
	}
	var fields []*types.Var
	hidden, comparable := false, true
	for f := range st.Fields() {
		if isVisibleField(f) {
			fields = append(fields, f)
			continue
		}
		hidden = true
		comparable = comparable && types.Comparable(f.Type())
	}
	if hidden {
		var typ types.Type = types.NewStruct(nil, nil)
		if !comparable {
			typ = types.NewSlice(typ)
		}
		fields = append(fields, types.NewField(0, nil, "_", typ, false))
	}
	return types.NewStruct(fields, nil)
}
