package config

import (
	"errors"
	"flag"
	"reflect"
	"slices"
	"strings"
)

// Bind adds the repeatable flag -config, and one flag for each entry of settings, which maps HCL paths to usage texts.
// For example, the flag for data_dir is -data-dir. Repeating the flag of a list appends to the list. Parsing the flags
// stores their values in f.
func (f *From) Bind(fs *flag.FlagSet, settings map[string]string) {
	fs.Func("config", "`path` of a file or directory of *.hcl and *.json; repeatable, later wins", func(path string) error {
		f.Paths = append(f.Paths, path)
		return nil
	})
	for path, usage := range settings {
		fs.Func(flagName(path), usage, func(value string) error {
			if f.Flags == nil {
				f.Flags = map[string]string{}
			}
			if before, ok := f.Flags[path]; ok && before != "" {
				if !isList(path) {
					return errors.New("the flag is given twice, and takes only one value")
				}
				value = before + "," + value
			}
			f.Flags[path] = value
			return nil
		})
	}
}

// isList reports whether the setting at path is a list, in any of the programs.
func isList(path string) bool {
	for _, settings := range []any{new(Node), new(Proxy), new(MirrorFile)} {
		config := reflect.ValueOf(settings).Elem()
		if slices.Contains(textPaths(config), path) && fieldAt(config, path).value.Kind() == reflect.Slice {
			return true
		}
	}
	return false
}

// flagName returns the name of the flag for a setting.
func flagName(path string) string {
	if path == "kafka.listen" {
		return "kafka"
	}
	if rest, ok := strings.CutPrefix(path, "mirror."); ok { // use the same flag names as other commands that call a cluster
		path = strings.NewReplacer(".addresses", "", "tls.ca_file", "ca-cert", "tls.cert_file", "cert", "tls.key_file", "key", "topics", "topic").Replace(rest)
	}
	return strings.NewReplacer(".", "-", "_", "-").Replace(path)
}
