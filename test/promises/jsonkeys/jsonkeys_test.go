package jsonkeys_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// checkedDirs has patterns for the folders whose types are encoded as JSON for users and other programs.
var checkedDirs = []string{
	"cmd/logd", "cmd/logproxy", "cmd/internal/*", "internal/clients/cli",
	"pkg/agent", "pkg/proxy", "internal/process/telemetry", "internal/base/observe/events", "internal/process/adminpage",
}

func TestKeys(t *testing.T) {
	seen := 0
	for _, dir := range checkedDirs {
		files, err := filepath.Glob(filepath.Join("..", "..", "..", dir, "*.go"))
		require.NoError(t, err)
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			require.NoError(t, err)
			ast.Inspect(f, func(n ast.Node) bool {
				if s, ok := n.(*ast.StructType); ok {
					for _, found := range problems(s) {
						t.Errorf("%s: %s", file, found)
					}
					seen++
				}
				return true
			})
		}
	}
	require.Greater(t, seen, 100, "too few structs found; checkedDirs may be out of date")
}

var snake = regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)*$`)

// replacements maps words that no key may contain to their replacements.
var replacements = map[string]string{
	"addr": "address", "addrs": "addresses", "visible": "next_offset",
	"ms": "seconds", "millis": "seconds", "us": "seconds", "micros": "seconds", "ns": "seconds", "nanos": "seconds",
	"sec": "seconds", "secs": "seconds", "duration": "seconds", "minutes": "seconds",
	"kb": "bytes", "kib": "bytes", "mb": "bytes", "mib": "bytes", "octets": "bytes", "size": "bytes",
	"cluster_name": "cluster", "cluster_uuid": "cluster_id", "leader_name": "leader_id",
}

// units maps a word to a list of units. If the key of an integer contains the word, one of the units must follow it.
var units = map[string][]string{
	"lowest": {"offset", "position"}, "next": {"offset", "index"}, "first": {"offset", "index", "sequence"}, "last": {"offset", "index", "term"},
	"free": {"bytes"}, "lag": {"records"}, "held": {"produces", "bytes", "records"}, "commit": {"index"},
}

// problems returns the defects in the keys of a struct. A struct without keys has no problems.
func problems(s *ast.StructType) (found []string) {
	var keys, untagged []string
	for _, f := range s.Fields.List {
		tag := ""
		if f.Tag != nil {
			tag = reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json")
		}
		key, _, _ := strings.Cut(tag, ",")
		if key != "" && key != "-" {
			keys = append(keys, key)
			found = append(found, keyProblems(key, types.ExprString(f.Type))...)
			continue
		}
		for _, name := range f.Names {
			if name.IsExported() && key != "-" {
				untagged = append(untagged, name.Name)
			}
		}
	}
	if len(keys) > 0 && len(untagged) > 0 {
		found = append(found, fmt.Sprintf("the struct of %s: %s has no key", keys[0], strings.Join(untagged, ", ")))
	}
	return found
}

func keyProblems(key, typ string) (found []string) {
	add := func(format string, args ...any) { found = append(found, key+": "+fmt.Sprintf(format, args...)) }
	if !snake.MatchString(key) {
		add("keys are in snake case")
	}
	words := strings.Split(key, "_")
	last := words[len(words)-1]
	for word, replacement := range replacements {
		if key == word || slices.Contains(words, word) {
			add("%s must be written as %s", word, replacement)
		}
	}
	integer := slices.Contains([]string{"int", "int64", "uint32", "uint64", "*uint64"}, typ)
	for word, ends := range units {
		if integer && slices.Contains(words, word) && !slices.ContainsFunc(ends, func(end string) bool { return slices.Contains(words[slices.Index(words, word):], end) }) {
			add("the unit is missing: the key must end in one of %s", strings.Join(ends, ", "))
		}
	}
	seconds := last == "seconds"
	rate := strings.HasSuffix(key, "_per_second")
	fraction := strings.HasSuffix(typ, "float64")
	switch {
	case strings.Contains(typ, "time.Duration"):
		add("a duration is a number of seconds: float64, and the key ends in _seconds")
	case fraction && !seconds && !rate:
		add("a fraction is of seconds (_seconds) or a rate (_per_second)")
	case (seconds || rate) && !fraction:
		add("seconds and rates are float64, because they can be fractional")
	case last == "bytes" && !integer:
		add("bytes are a number")
	case (key == "node" || key == "leader") && typ == "string":
		add("an id's key ends in _id")
	}
	return found
}

func TestTheRuleFindsBadKeysAndTypes(t *testing.T) {
	for field, want := range map[string]string{
		"A int64 `json:\"stable_ms\"`":              "ms must be written as seconds",
		"A time.Duration `json:\"wait_seconds\"`":   "a duration is",
		"A int64 `json:\"held_for_seconds\"`":       "are float64",
		"A float64 `json:\"held_for\"`":             "a fraction is",
		"A uint64 `json:\"next\"`":                  "the unit is missing",
		"A uint64 `json:\"disk_free\"`":             "the unit is missing",
		"A uint64 `json:\"commit_known\"`":          "the unit is missing",
		"A string `json:\"rpcAddr\"`":               "snake case",
		"A string `json:\"rpc_addr\"`":              "addr must be written as address",
		"A string `json:\"node\"`":                  "ends in _id",
		"A string `json:\"ok\"`; B string":          "B has no key",
		"A []byte `json:\"value_bytes,omitempty\"`": "bytes are a number",
	} {
		e, err := parser.ParseExpr("struct{" + field + "}")
		require.NoError(t, err)
		require.Contains(t, strings.Join(problems(e.(*ast.StructType)), "\n"), want, field)
	}
	for _, field := range []string{
		"A uint64 `json:\"next_offset\"`", "A *float64 `json:\"last_contact_seconds\"`", "A float64 `json:\"calls_per_second\"`",
		"A map[string]float64 `json:\"latency_seconds\"`", "A bool `json:\"leader\"`", "A int64 `json:\"bytes\"`",
	} {
		e, err := parser.ParseExpr("struct{" + field + "}")
		require.NoError(t, err)
		require.Empty(t, problems(e.(*ast.StructType)), field)
	}
}
