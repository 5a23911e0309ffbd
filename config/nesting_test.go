package config

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/stretchr/testify/require"
)

// wrappers are the ways to make an expression deeper: the text before it, and the text after it.
var wrappers = [][2]string{
	{"[", "]"}, {"(", ")"}, {"{a=", "}"}, {"{\na=", "\n}"}, {"f(1,", ")"}, {"a[", "]"}, {`"${`, `}"`}, {"(<<E\n${", "}\nE\n)"},
	{"!", ""}, {"-", ""}, {"1+", ""}, {"1-/**/", ""}, {"a&&", ""}, {"1==", ""}, {"a?1:", ""}, {"a?", ":1"},
	{"", "[a]"}, {"", "[*]"}, {"", " .a"}, {"[for a in b:", "]"},
}

func wrapped(n int, before, core, after string) string {
	return strings.Repeat(before, n) + core + strings.Repeat(after, n)
}

func loadText(t *testing.T, name, text string) error {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	_, err := LoadNode(From{Paths: []string{path}})
	return err
}

func TestDeepNestingIsRefused(t *testing.T) {
	const n, want = maxDepth + 1, "exceeds the limit of 100 nested"
	texts := []string{
		wrapped(n, "a {\n", "", "}\n"),
		wrapped(n, "a {\nb = 1 }\n", "", ""),
		"a = " + wrapped(n, "[)", "", ""),
		"a = (" + wrapped(n, "1+ # c\n", "1)", ""),
		"a = {for k, v in b: k => " + wrapped(n, "!\n", "v}", ""),
		`a = "` + wrapped(n, "%{if true}", "", "%{endif}") + `"`,
		`a = "` + wrapped(n, "%{~\n/**/\nif true}", "", "%{endif}") + `"`,
		`a = "` + wrapped(5, "%{for a in [1,2]}", "", "%{endfor}") + `"`,
		"a = " + wrapped(5, "[for a in [1,2]:", "a", "]"),
	}
	for _, w := range wrappers {
		texts = append(texts, "a = "+wrapped(n, w[0], "a", w[1]))
	}
	for _, text := range texts {
		require.ErrorContains(t, loadText(t, "f.hcl", text), want, "%.40q", text)
	}
	require.ErrorContains(t, loadText(t, "f.json", "\n"+wrapped(n, "[", "", "]")), "line 2 "+want)
	require.ErrorContains(t, loadText(t, "f.json", wrapped(n, `{"a":`, "", "")), want)
	require.ErrorContains(t, loadText(t, "f.json", wrapped(2*n, `{"a":},"b":`, "", "")), "line 1 is not valid JSON")
	require.ErrorContains(t, loadText(t, "f.hcl", "a = "+strings.Repeat("1-", maxTokens+1)), "words and symbols")
}

func TestLongFilesAreNotNesting(t *testing.T) {
	many := func(text string) string { return strings.Repeat(text, 2*maxDepth) }
	for _, text := range []string{
		many("topic \"a.b\" { # [\r\n  a = [-1] // (\r\n  /* { */ }\r\n"), many("a { b = -1 }\n"), many("a = {\nb = 1 }\n"), many("a = -1 # c\n"),
		"a = [" + many("[-1],") + "]", `a = "` + many(`[$${\"${1}%{if a}%{else}%{endif}`) + `"`, "a = <<E\n" + many("{[(\n") + "E\n",
		"a = " + wrapped(maxDepth, "[", "", "]"),
	} {
		require.NoError(t, checkHCLDepth([]byte(text)), "%.40q", text)
	}
	require.NoError(t, checkJSONDepth([]byte("["+many(`{"\"[":[1e999]},`)+"1]")))
	require.ErrorContains(t, loadText(t, "f.hcl", "a = \"b\n"+many("a = \"1.a/b\"\n")), "Invalid multi-line string")
}

// treeDepth measures a syntax tree.
type treeDepth struct{ now, most int }

func (d *treeDepth) Enter(hclsyntax.Node) hcl.Diagnostics {
	d.now++
	d.most = max(d.most, d.now)
	return nil
}

func (d *treeDepth) Exit(hclsyntax.Node) hcl.Diagnostics {
	d.now--
	return nil
}

func TestNestingCheckAgreesWithTheParser(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		text, levels := "a", 1<<random.IntN(10)
		for range levels {
			w := wrappers[random.IntN(len(wrappers))]
			text = w[0] + text + w[1]
		}
		src := []byte("a = " + text)
		if checkHCLDepth(src) != nil {
			require.Greater(t, levels, 4, text)
			continue
		}
		file, diags := hclsyntax.ParseConfig(src, "", hcl.InitialPos)
		require.Empty(t, diags, text)
		var depth treeDepth
		require.Empty(t, hclsyntax.Walk(file.Body.(*hclsyntax.Body), &depth))
		require.Less(t, depth.most, 2*maxDepth, text)
	}
}

// No text makes a check panic, and a few bytes are never too deep.
func FuzzNesting(f *testing.F) {
	for _, w := range wrappers {
		f.Add([]byte(w[0] + `"%{endif}"` + w[1]))
	}
	f.Fuzz(func(t *testing.T, src []byte) {
		for _, err := range []error{checkHCLDepth(src), checkJSONDepth(src)} {
			require.True(t, err == nil || len(src) > len("for")*maxDepth/loopDepth)
		}
	})
}

func TestAHugeExponentIsRefused(t *testing.T) {
	for name, text := range map[string]string{"a.hcl": "name = 12e45678901", "a.json": `{"name": 1e-99999999}`} {
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		_, err := LoadNode(From{Paths: []string{file}})
		require.ErrorContains(t, err, "put it in quotes", name)
	}
}
