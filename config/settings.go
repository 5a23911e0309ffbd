package config

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Setting is a setting with its current value.
type Setting struct {
	Path  string `json:"setting"`         // HCL path
	Value string `json:"value,omitempty"` // as in a file; secrets are hidden
	From  string `json:"from"`            // "file:line", "environment X", "flag -x" or "default"
}

// Settings returns every setting of the node, in the order of the reference.
func (c *Node) Settings() []Setting { return settings(reflect.ValueOf(c).Elem(), c.origins) }

// Settings returns every setting of the proxy, in the order of the reference.
func (c *Proxy) Settings() []Setting { return settings(reflect.ValueOf(c).Elem(), c.origins) }

func settings(config reflect.Value, from origins) (all []Setting) {
	eachSetting(config, "", func(path, name string, value reflect.Value) {
		s := Setting{Path: path, Value: formatValue(value), From: cmp.Or(from[path].where, "default")}
		if isSecret(name) && s.Value != `""` {
			s.Value = "(secret)"
		}
		all = append(all, s)
	})
	return all
}

// eachSetting calls visit for every setting in the block at path and in its inner blocks. The path of a repeated block
// includes its label.
func eachSetting(block reflect.Value, path string, visit func(path, name string, value reflect.Value)) {
	for i := range block.NumField() {
		name, kind := tag(block.Type().Field(i))
		f := block.Field(i)
		path := join(path, name)
		switch {
		case kind == "block" && f.Kind() == reflect.Slice:
			for j := range f.Len() {
				eachSetting(f.Index(j), join(path, f.Index(j).Field(0).String()), visit)
			}
		case kind == "block":
			eachSetting(f, path, visit)
		case kind == "optional":
			visit(path, name, f)
		}
	}
}

// formatValue returns a value as it would be written in a file.
func formatValue(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case string:
		return fmt.Sprintf("%q", x)
	case time.Duration, Size:
		return fmt.Sprintf("%q", fmt.Sprint(x))
	case []string:
		quoted := make([]string, len(x))
		for i := range x {
			quoted[i] = fmt.Sprintf("%q", x[i])
		}
		return "[" + strings.Join(quoted, ", ") + "]"
	}
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return "null"
		}
		return formatValue(v.Elem())
	}
	return fmt.Sprint(v.Interface())
}
