package config

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/convert"

	"github.com/logd-io/logd/internal/base/syntax"
)

// The hcl tags of the structs are the schema, as for gohcl. This package sets the values itself
// instead of using gohcl.DecodeBody, because durations and sizes are strings in a file, and
// because Validate needs the origin of each value for its messages.

var (
	durationType = reflect.TypeFor[time.Duration]()
	sizeType     = reflect.TypeFor[Size]()
)

// field is one setting of a configuration.
type field struct {
	path  string
	value reflect.Value
}

// tag splits `hcl:"name,kind"`.
func tag(f reflect.StructField) (name, kind string) {
	name, kind, _ = strings.Cut(f.Tag.Get("hcl"), ",")
	return name, kind
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// leaves returns the settings in v that are not blocks. It leaves out the settings of repeated
// blocks, which have no path of their own.
func leaves(v reflect.Value, path string) []field {
	var out []field
	for i := range v.NumField() {
		name, kind := tag(v.Type().Field(i))
		switch {
		case name == "":
		case kind == "optional":
			out = append(out, field{join(path, name), v.Field(i)})
		case kind == "block" && v.Field(i).Kind() == reflect.Struct:
			out = append(out, leaves(v.Field(i), join(path, name))...)
		}
	}
	return out
}

// textPaths returns the paths of the settings that a variable or a flag can set. They include a proxy's discovery
// blocks, whose labels are known in advance.
func textPaths(config reflect.Value) (paths []string) {
	for _, f := range leaves(config, "") {
		paths = append(paths, f.path)
	}
	if config.Type() == reflect.TypeFor[Proxy]() {
		paths = append(paths, discoveryPaths()...)
	}
	return paths
}

// fieldAt returns the setting at path, which is one of textPaths. It adds the setting's discovery block if config
// lacks it.
func fieldAt(config reflect.Value, path string) field {
	block, blockPath := config, ""
	if rest, ok := strings.CutPrefix(path, "discovery."); ok {
		kind, _, _ := strings.Cut(rest, ".")
		block = labelled(config.FieldByName("Discovery"), kind)
		blockPath = "discovery." + kind
	}
	for _, f := range leaves(block, blockPath) {
		if f.path == path {
			return f
		}
	}
	panic("config: a flag for " + path + ", which is not a setting") // a mistake in a command, not of the user
}

// body applies an HCL body to the struct v.
func (l *loader) body(body hcl.Body, v reflect.Value, path string) {
	schema, _ := gohcl.ImpliedBodySchema(v.Interface())
	content, diags := body.Content(schema)
	for _, d := range diags {
		l.problems = append(l.problems, problemOf(path, d))
	}
	for i := range v.NumField() {
		name, kind := tag(v.Type().Field(i))
		switch {
		case name == "":
		case kind == "block":
			l.blocks(content.Blocks.OfType(name), v.Field(i), join(path, name))
		case kind == "optional":
			if attr := content.Attributes[name]; attr != nil {
				l.applyAttribute(attr, field{join(path, name), v.Field(i)})
			}
		}
	}
}

func (l *loader) blocks(blocks hcl.Blocks, v reflect.Value, path string) {
	seen := map[string]bool{}
	for _, b := range blocks {
		path := path
		if len(b.Labels) > 0 {
			path = join(path, b.Labels[0])
		}
		if seen[path] {
			l.fail(path, &hcl.Diagnostic{
				Severity: hcl.DiagError,
				Summary:  "Duplicate block",
				Detail:   fmt.Sprintf("There is a %s block in this file already.", strings.Join(append([]string{b.Type}, b.Labels...), " ")),
				Subject:  b.DefRange.Ptr(),
			})
			continue
		}
		seen[path] = true
		l.origins[path] = fileOrigin(b.DefRange)
		if v.Kind() == reflect.Slice {
			l.body(b.Body, labelled(v, b.Labels[0]), path)
		} else {
			l.body(b.Body, v, path)
		}
	}
}

// labelled returns the element of a slice of blocks whose first field is the label. If there is
// none, it appends one.
func labelled(slice reflect.Value, label string) reflect.Value {
	for i := range slice.Len() {
		if slice.Index(i).Field(0).String() == label {
			return slice.Index(i)
		}
	}
	slice.Set(reflect.Append(slice, reflect.Zero(slice.Type().Elem())))
	last := slice.Index(slice.Len() - 1)
	last.Field(0).SetString(label)
	return last
}

func (l *loader) applyAttribute(attr *hcl.Attribute, f field) {
	l.origins[f.path] = fileOrigin(attr.Range)
	value, diags := attr.Expr.Value(nil)
	if diags.HasErrors() {
		for _, d := range diags {
			l.fail(f.path, d)
		}
		return
	}
	if !value.IsWhollyKnown() { // the parser has already reported an error for this expression
		l.failed[f.path] = true
		return
	}
	if l.assign(f, value) {
		delete(l.failed, f.path)
	}
}

// assign sets a field and returns whether the value has the right type. If a number is too large
// for the type, assign sets the nearest one and leaves the report to Validate, which knows the
// allowed range.
func (l *loader) assign(f field, value cty.Value) bool {
	err := set(f.value, value)
	var overflow *overflowError
	if errors.As(err, &overflow) {
		if f.value.Kind() == reflect.Pointer {
			f.value.Set(reflect.New(f.value.Type().Elem()))
		}
		reflect.Indirect(f.value).SetInt(overflow.nearest)
		at := l.origins[f.path]
		at.overflow = overflow
		l.origins[f.path] = at
		return true
	}
	if err != nil {
		l.invalid(f.path, err)
		return false
	}
	return true
}

// overflowError reports a value that its type cannot hold.
type overflowError struct {
	written string
	nearest int64  // the nearest value that the type can hold
	limit   string // that nearest value, as an operator would write it
}

func (e *overflowError) Error() string {
	bound := "at most"
	if e.nearest < 0 {
		bound = "at least"
	}
	return fmt.Sprintf("%s is out of range: %s %s", e.written, bound, e.limit)
}

// maxSizeText is the largest Size, as an operator would write it.
const maxSizeText = "8388607TiB"

// applyText sets a field from a flag or a variable.
func (l *loader) applyText(f field, text, where string) {
	value := cty.StringVal(text)
	if f.value.Kind() == reflect.Slice {
		var items []cty.Value
		for item := range strings.SplitSeq(text, ",") {
			item = strings.TrimSpace(item)
			if item != "" {
				items = append(items, cty.StringVal(item))
			}
		}
		value = cty.TupleVal(items)
	}
	l.origins[f.path] = origin{where: where}
	l.assign(f, value)
}

// fail records a diagnostic of the parser for the value or block at path.
func (l *loader) fail(path string, d *hcl.Diagnostic) {
	l.failed[path] = true
	l.problems = append(l.problems, problemOf(path, d))
}

// invalid records that the value at path has the wrong type.
func (l *loader) invalid(path string, err error) {
	l.failed[path] = true
	l.problems = append(l.problems, l.origins.problem(path, "%v", err))
}

// set converts a value from a file to the type of the field. It ignores null.
func set(v reflect.Value, value cty.Value) error {
	if value.IsNull() {
		return nil
	}
	switch {
	case v.Type() == durationType:
		text, _ := asText(value) // "" is not a duration either
		d, err := syntax.ParseDuration(text)
		switch {
		case errors.Is(err, syntax.ErrDurationRange) && text[0] == '-':
			return &overflowError{describeValue(value), math.MinInt64, "-" + syntax.MaxDuration}
		case errors.Is(err, syntax.ErrDurationRange):
			return &overflowError{describeValue(value), math.MaxInt64, syntax.MaxDuration}
		case err != nil:
			return fmt.Errorf("%s is not a duration: %w", describeValue(value), err)
		}
		v.SetInt(int64(d))
		return nil
	case v.Type() == sizeType:
		if value.Type() == cty.Number {
			break
		}
		text, ok := asText(value)
		if !ok {
			return fmt.Errorf(`%s is not a size: write "64MiB"`, describeValue(value))
		}
		n, err := ParseSize(text)
		v.SetInt(int64(n))
		return err
	case v.Kind() == reflect.Slice:
		list, err := convert.Convert(value, cty.List(cty.String))
		if err != nil {
			return fmt.Errorf(`%s is not a list of strings: write ["a", "b"]`, describeValue(value))
		}
		items := []string{}
		for _, item := range list.AsValueSlice() {
			if item.IsNull() {
				return fmt.Errorf("null is not a string")
			}
			items = append(items, item.AsString())
		}
		v.Set(reflect.ValueOf(items))
		return nil
	case v.Kind() == reflect.Pointer: // nil: not set
		x := reflect.New(v.Type().Elem())
		if err := set(x.Elem(), value); err != nil {
			return err
		}
		v.Set(x)
		return nil
	case v.Kind() == reflect.Bool:
		b, err := convert.Convert(value, cty.Bool)
		if err != nil || value.Type() == cty.Number {
			return fmt.Errorf("%s is neither true nor false", describeValue(value))
		}
		v.SetBool(b.True())
		return nil
	case v.Kind() == reflect.String:
		text, ok := asText(value)
		if !ok {
			return fmt.Errorf("%s is not a string", describeValue(value))
		}
		v.SetString(text)
		return nil
	}
	number, err := convert.Convert(value, cty.Number)
	if err != nil {
		return fmt.Errorf("%s is not a number", describeValue(value))
	}
	return setNumber(v, number.AsBigFloat(), describeValue(value))
}

func setNumber(v reflect.Value, n *big.Float, written string) error {
	if v.Kind() == reflect.Float64 {
		f, _ := n.Float64()
		v.SetFloat(f)
		return nil
	}
	if !n.IsInt() {
		return fmt.Errorf("%s is not a whole number", written)
	}
	least := int64(math.MinInt32)
	most := int64(math.MaxInt32)
	limit := strconv.Itoa(math.MaxInt32)
	if v.Type() == sizeType {
		least = math.MinInt64
		most = math.MaxInt64
		limit = maxSizeText
	}
	i, accuracy := n.Int64() // the nearest integer if n is out of range
	switch {
	case i > most || accuracy == big.Below:
		return &overflowError{written, most, limit}
	case i < least || accuracy == big.Above:
		return &overflowError{written, least, "-" + limit}
	}
	v.SetInt(i)
	return nil
}

// asText converts a string or a number to text. It returns false for other types, since a bool or a list in place of a
// string is a mistake.
func asText(value cty.Value) (string, bool) {
	if value.Type() != cty.String && value.Type() != cty.Number {
		return "", false
	}
	s, err := convert.Convert(value, cty.String)
	if err != nil {
		return "", false
	}
	return s.AsString(), true
}

// describeValue formats a value for a message.
func describeValue(value cty.Value) string {
	if s, ok := asText(value); ok {
		if value.Type() == cty.String {
			return fmt.Sprintf("%q", s)
		}
		return s
	}
	if value.Type() == cty.Bool {
		return fmt.Sprint(value.True())
	}
	return "a " + value.Type().FriendlyName()
}
