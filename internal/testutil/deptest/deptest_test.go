package deptest_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/deptest"
)

// newGraph returns a small graph. Paths that begin with @ are outside the module.
func newGraph(edges map[string][]string) deptest.Graph {
	g := deptest.Graph{}
	importPath := func(p string) string {
		if p[0] == '@' {
			return p[1:]
		}
		return deptest.Module + "/" + p
	}
	for from, tos := range edges {
		p := &deptest.Package{ImportPath: importPath(from), Doc: "Package x.", GoFiles: []string{"x.go"}}
		for _, to := range tos {
			p.Imports = append(p.Imports, importPath(to))
		}
		g[p.ImportPath] = p
	}
	return g
}

func TestEveryKindOfRuleFindsItsViolations(t *testing.T) {
	g := newGraph(map[string][]string{
		"a":        {"b"},
		"b":        {"c", "@lib/raft"},
		"c":        {"d"},
		"d":        nil,
		"lone":     nil,
		"pkg/util": nil,
	})
	g[deptest.Module+"/lone"].Doc = ""

	tests := map[string]struct {
		got  []string
		want []string
	}{
		"a forbidden package three imports away": {
			deptest.Never{From: []string{"a"}, To: []string{"d"}, Why: "why"}.Check(g),
			[]string{"a must not reach d (why), but does: a → b → c → d"},
		},
		"a forbidden library": {
			deptest.Never{From: []string{"a"}, To: []string{"lib/raft/..."}, Why: "why"}.Check(g),
			[]string{"a must not reach lib/raft/... (why), but does: a → b → lib/raft"},
		},
		"an excepted package": {
			deptest.Never{From: []string{"a", "b"}, Except: []string{"a"}, To: []string{"c"}, Why: "why"}.Check(g),
			[]string{"b must not reach c (why), but does: b → c"},
		},
		"nothing to find": {
			deptest.Never{From: []string{"lone"}, To: []string{"d"}}.Check(g),
			nil,
		},
		"a package that reaches both of a pair": {
			deptest.NeverBoth{A: "c", B: "lib/raft", Except: []string{"a"}, Why: "why"}.Check(g),
			[]string{"b must not see both c and lib/raft (why), but does: b → c; b → lib/raft"},
		},
		"a library imported by the wrong package": {
			deptest.Only{Library: "lib/raft", By: []string{"c"}, Why: "why"}.Check(g),
			[]string{"b must not import lib/raft (why)"},
		},
		"an import from a higher layer, and a package without a layer": {
			deptest.Layers{{"b"}, {"a", "c"}, {"d", "pkg/..."}}.Check(g),
			[]string{
				"a must not import b, which is in a higher layer",
				"lone is in no layer: move it into a folder that ARCHITECTURE.md shows",
			},
		},
		"a folder that lies below its parent": {
			deptest.Layers{{"r/..."}, {"r/state/..."}}.Check(newGraph(map[string][]string{"r": {"r/state"}, "r/state": {"r/leader"}, "r/leader": nil})),
			[]string{"r/state must not import r/leader, which is in a higher layer"},
		},
		"a banned package name": {
			g.Names("util", "core"),
			[]string{`pkg/util is called "util": name it for the one thing it does`},
		},
		"no package comment": {
			g.Undocumented(),
			[]string{"lone has no package comment"},
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tt.want, tt.got)
		})
	}
}

func TestMatch(t *testing.T) {
	tests := map[string]struct {
		pattern, path string
		want          bool
	}{
		"itself":                      {"pkg/vfs", deptest.Module + "/pkg/vfs", true},
		"below, without dots":         {"pkg/vfs", deptest.Module + "/pkg/vfs/memfs", false},
		"below, with dots":            {"pkg/vfs/...", deptest.Module + "/pkg/vfs/memfs", true},
		"the top of a tree":           {"pkg/vfs/...", deptest.Module + "/pkg/vfs", true},
		"a name with the same prefix": {"github.com/hashicorp/raft/...", "github.com/hashicorp/raft-autopilot", false},
		"a library":                   {"github.com/hashicorp/raft", "github.com/hashicorp/raft", true},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tt.want, deptest.Match(tt.pattern, tt.path))
		})
	}
}
