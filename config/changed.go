package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// A setting with the tag reload:"yes" can change on SIGHUP. All others need a restart.

// Changed returns the HCL paths of the settings that differ between c and next. The first list has the settings that
// can change while the node runs, and the second has the settings that need a restart.
func (c *Node) Changed(next Node) (live, restart []string) {
	return changed(reflect.ValueOf(c).Elem(), reflect.ValueOf(next), "")
}

// Changed does the same as Node.Changed for a proxy.
func (c *Proxy) Changed(next Proxy) (live, restart []string) {
	return changed(reflect.ValueOf(c).Elem(), reflect.ValueOf(next), "")
}

// RestartError reports changed settings that need a restart.
type RestartError struct {
	Settings []string // by HCL path; at least one
}

func (e *RestartError) Error() string {
	return fmt.Sprintf("a restart is needed for %s: undo the change, or restart", strings.Join(e.Settings, ", "))
}

func changed(old, next reflect.Value, path string) (live, restart []string) {
	for i := range old.NumField() {
		f := old.Type().Field(i)
		name, kind := tag(f)
		name = join(path, name)
		switch {
		case !f.IsExported() || kind == "":
		case kind == "block" && f.Type.Kind() == reflect.Struct:
			l, r := changed(old.Field(i), next.Field(i), name)
			live = append(live, l...)
			restart = append(restart, r...)
		case isEqual(old.Field(i), next.Field(i)):
		case f.Tag.Get("reload") != "":
			live = append(live, name)
		default:
			restart = append(restart, name)
		}
	}
	slices.Sort(live)
	slices.Sort(restart)
	return live, restart
}

// isEqual returns whether two values are equal. A missing list equals an empty one.
func isEqual(a, b reflect.Value) bool {
	if a.Kind() == reflect.Slice && a.Len() == 0 && b.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}
