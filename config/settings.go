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
func (c *Node) Settings() []Setting { return settings(reflect.ValueOf(c).Elem(), "", c.origins) }

// Settings returns every setting of the proxy, in the order of the reference.
func (c *Proxy) Settings() []Setting { return settings(reflect.ValueOf(c).Elem(), "", c.origins) }

func settings(v reflect.Value, path string, from origins) (all []Setting) {
	for i := range v.NumField() {
		name, kind := tag(v.Type().Field(i))
		f, path := v.Field(i), join(path, name)
		switch {
		case name == "":
		case kind == "block" && f.Kind() == reflect.Slice:
			for j := range f.Len() {
				all = append(all, settings(f.Index(j), join(path, f.Index(j).Field(0).String()), from)...)
			}
		case kind == "block":
			all = append(all, settings(f, path, from)...)
		case kind == "optional":
			s := Setting{Path: path, Value: formatValue(f), From: from[path].where}
			if isSecret(name) && s.Value != `""` {
				s.Value = "(secret)"
			}
			s.From = cmp.Or(s.From, "default")
			all = append(all, s)
		}
	}
	return all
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
		v = v.Elem()
	}
	return fmt.Sprint(v.Interface())
}
