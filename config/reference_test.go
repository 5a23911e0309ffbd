package config_test

import (
	"fmt"
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

// referencePage is made of the structs: their comments are what operators read.
const referencePage = "../docs/ops/configuration.md"

// referenceHead has ~ for `.
const referenceHead = `# Every setting

Generated from the programs' structs: ~go test ./config -run TestReference -update~. [examples/hcl](../../examples/hcl) has complete files.

| | |
|---|---|
| files | HCL, or JSON with the same names, in UTF-8 or UTF-16. ~-config~ may be repeated, and may name a directory, of which ~*.hcl~ and ~*.json~ are read in lexical order |
| order | a flag beats the environment, which beats files, which beat the defaults. A later file beats an earlier one |
| values | durations like "10s", sizes like "64MiB" |
| variables | ~ports.rpc~ of a node is ~LOGD_PORTS_RPC~, ~listener.address~ of a proxy is ~LOGPROXY_LISTENER_ADDRESS~. Commas separate lists. Spaces, line ends and quotes around a value do not count |
| commands | ~LOGD_ADDR~ stands for ~-address~, ~LOGD_CACERT~, ~LOGD_CERT~ and ~LOGD_KEY~ for the files of TLS, and ~LOGD_ADMIN_ADDR~ (nodes) and ~LOGPROXY_ADMIN_ADDRESS~ (proxies) for ~-admin~ |
| check | ~logd validate~ and ~logproxy validate~ read the files, the environment, and what the files name, unless ~-no-files~ is given. ~-show~ prints each setting in force and its source |
| reload | ~logd reload~, ~logproxy reload~ and SIGHUP take the settings marked ↻ and the files of certificates and the acl: all, or nothing if something does not load or another setting has changed. ~logd_config_last_reload_successful~ and ~logproxy_config_last_reload_successful~ show the result |
`

func TestReference(t *testing.T) {
	docs := comments(t)
	node, proxy := config.DefaultNode(), config.DefaultProxy()
	proxy.Discovery = []config.Discovery{{}} // so that its settings are listed
	node.Register, proxy.Register = []config.Register{{}}, []config.Register{{}}
	node.Declared = []config.Topic{{}}
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(referenceHead, "~", "`"))
	listed := map[reflect.Type]string{}
	describe(t, &b, docs, "logd", reflect.ValueOf(node), listed)
	describe(t, &b, docs, "logproxy", reflect.ValueOf(proxy), listed)
	describe(t, &b, docs, "logd mirror", reflect.ValueOf(config.DefaultMirror()), listed)
	if *update {
		require.NoError(t, os.WriteFile(referencePage, []byte(b.String()), 0o644))
	}
	page, err := os.ReadFile(referencePage)
	require.NoError(t, err)
	require.Equal(t, b.String(), string(page), "go test ./config -run TestReference -update writes it anew")
}

// comments are those of the package's structs ("Node") and their fields ("Node.Name").
func comments(t *testing.T) map[string]string {
	t.Helper()
	docs := map[string]string{}
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			gen, ok := decl.(*ast.GenDecl)
			if !ok || gen.Tok != token.TYPE {
				continue
			}
			spec := gen.Specs[0].(*ast.TypeSpec)
			st, ok := spec.Type.(*ast.StructType)
			if !ok {
				continue
			}
			docs[spec.Name.Name] = line(gen.Doc)
			for _, f := range st.Fields.List {
				for _, n := range f.Names {
					docs[spec.Name.Name+"."+n.Name] = line(f.Doc)
				}
			}
		}
	}
	return docs
}

// line is a comment on one line.
func line(c *ast.CommentGroup) string {
	text := c.Text()
	var p comment.Parser
	return strings.Join(strings.Fields(string(new(comment.Printer).Text(p.Parse(text)))), " ")
}

// describe writes the settings of a program, then those of its blocks. listed has the block that
// describes each type, so that a type is described once.
func describe(t *testing.T, b *strings.Builder, docs map[string]string, program string, v reflect.Value, listed map[reflect.Type]string) {
	t.Helper()
	fmt.Fprintf(b, "\n## %s\n", program)
	table(t, b, docs, v)
	blocks(t, b, docs, v, "", "", listed)
}

func blocks(t *testing.T, b *strings.Builder, docs map[string]string, v reflect.Value, open, end string, listed map[reflect.Type]string) {
	t.Helper()
	for i := range v.NumField() {
		name, kind, _ := strings.Cut(v.Type().Field(i).Tag.Get("hcl"), ",")
		if kind != "block" {
			continue
		}
		inner, head := v.Field(i), open+name+" { "
		if inner.Kind() == reflect.Slice {
			inner, head = inner.Index(0), open+name+" \"…\" { "
		}
		block := fmt.Sprintf("`%s…%s }`", head, end)
		if same, ok := listed[inner.Type()]; ok {
			fmt.Fprintf(b, "\n### %s\n\nThe settings of %s of logd.\n", block, same)
			continue
		}
		if settings(inner) > 0 {
			listed[inner.Type()] = block
			fmt.Fprintf(b, "\n### %s\n\n%s\n", block, about(t, docs, inner.Type()))
			table(t, b, docs, inner)
		}
		blocks(t, b, docs, inner, head, end+" }", listed)
	}
}

// about is what a block is for: its comment without the Go name it begins with.
func about(t *testing.T, docs map[string]string, typ reflect.Type) string {
	t.Helper()
	text := docs[typ.Name()]
	require.NotEmpty(t, text, "%s has no comment", typ.Name())
	for _, verb := range []string{" is ", " are ", " bounds ", " names "} {
		if rest, ok := strings.CutPrefix(text, typ.Name()+verb); ok {
			if verb == " is " || verb == " are " {
				return strings.ToUpper(rest[:1]) + rest[1:]
			}
			return strings.ToUpper(verb[1:2]) + verb[2:] + rest
		}
	}
	t.Errorf("the comment of %s does not begin with its name and a verb", typ.Name())
	return text
}

func settings(v reflect.Value) (n int) {
	for i := range v.NumField() {
		if tag := v.Type().Field(i).Tag.Get("hcl"); strings.HasSuffix(tag, ",optional") || strings.HasSuffix(tag, ",label") {
			n++
		}
	}
	return n
}

func table(t *testing.T, b *strings.Builder, docs map[string]string, v reflect.Value) {
	t.Helper()
	b.WriteString("\n| setting | default | |\n|---|---|---|\n")
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, kind, _ := strings.Cut(f.Tag.Get("hcl"), ",")
		if kind != "optional" && kind != "label" {
			continue
		}
		text := docs[v.Type().Name()+"."+f.Name]
		require.True(t, strings.HasSuffix(text, "."), "the comment of %s.%s is no sentence: operators read it", v.Type().Name(), f.Name)
		show := "`" + name + "`"
		if kind == "label" {
			show = "the label"
		}
		if f.Tag.Get("reload") != "" {
			show += " ↻"
		}
		fmt.Fprintf(b, "| %s | %s | %s |\n", show, written(v.Field(i)), strings.NewReplacer("|", "\\|", "<", "&lt;").Replace(text))
	}
}

// written is a default as it would stand in a file; nothing for a zero that says so.
func written(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case time.Duration:
		text := x.String()
		if strings.HasSuffix(text, "m0s") {
			text = strings.TrimSuffix(text, "0s")
		}
		if strings.HasSuffix(text, "h0m") {
			text = strings.TrimSuffix(text, "0m")
		}
		return "`\"" + text + "\"`"
	case config.Size:
		if x == 0 {
			return "`0`"
		}
		return "`\"" + x.String() + "\"`"
	case string:
		if x == "" {
			return ""
		}
		return "`\"" + x + "\"`"
	case []string:
		return ""
	case *bool:
		if x == nil {
			return ""
		}
		return fmt.Sprintf("`%v`", *x)
	}
	return fmt.Sprintf("`%v`", v.Interface())
}
