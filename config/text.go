package config

import (
	"reflect"
	"slices"
	"strings"
	"unicode"

	"github.com/logd-io/logd/internal/base/files"
)

// texts reports likely mistakes in string values, such as stray spaces or quotes. It skips settings that already have
// a problem. It also skips secrets: a password may be anything, and no message should show one.
func (v *validator) texts(config reflect.Value) {
	eachSetting(config, "", func(path, name string, f reflect.Value) {
		switch {
		case isSecret(name):
		case f.Kind() == reflect.String:
			v.text(path, f.String())
		case f.Type() == reflect.TypeFor[[]string]():
			for _, item := range f.Interface().([]string) {
				v.text(path, item)
			}
		}
	})
}

func (v *validator) text(path, value string) {
	if slices.ContainsFunc(v.problems, func(p Problem) bool { return p.Path == path }) {
		return
	}
	switch {
	case strings.TrimSpace(value) != value:
		v.add(path, "%q begins or ends with a space or a line break", value)
	case strings.ContainsFunc(value, unicode.IsControl):
		v.add(path, "%q contains an invisible character", value)
	case files.Unquote(value) != value:
		v.add(path, "%q has quotes inside its quotes: leave them out", value)
	case isPath(path) && strings.HasPrefix(value, "~"):
		v.add(path, "%q: only a shell expands ~; write the whole path, or ./%s for a file of that name", value, value)
	}
}

// isSecret returns whether the value of a setting must not be shown.
func isSecret(name string) bool {
	return slices.Contains([]string{"password", "gossip_key", "key"}, name)
}

// isPath returns whether a setting names a file or a directory.
func isPath(path string) bool {
	return strings.HasSuffix(path, "_file") || slices.Contains([]string{"data_dir", "acl.model", "acl.policy"}, path)
}
