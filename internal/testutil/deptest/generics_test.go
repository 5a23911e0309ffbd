package deptest_test

import (
	"os/exec"
	"path"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/deptest"
)

// maxRepeatedCode bounds the machine code that a build compiles again for one package's generic types and functions. A MiB
// takes the compiler about three seconds, and all our own code has about twenty.
const maxRepeatedCode = 512 << 10

// Go compiles all methods of a generic type again in each package that can reach the type (go.dev/issue/56718). The linker
// drops the copies, so only the time of a build shows them. After make build, this test compiles nothing.
func TestGenericTypesAreNotCompiledAgainAndAgain(t *testing.T) {
	root := readFolders(t)
	archives := goOutput(t, root, "list", "-export", "-deps", "-f",
		`{{if and .Module (eq .Module.Path "`+deptest.Module+`")}}{{.Export}}{{end}}`, "./cmd/logd", "./cmd/logproxy")
	symbols := goOutput(t, root, append([]string{"tool", "nm", "-size", "-sort", "none"}, strings.Fields(archives)...)...)

	isCompiled := map[string]bool{}
	repeated := map[string]int{}
	for line := range strings.Lines(symbols) {
		// The line of a function is "<archive>: <address> <size> T <symbol>".
		head, symbol, isFunction := strings.Cut(line, " T ")
		name, _, isGeneric := strings.Cut(symbol, "[")
		if !isFunction || !isGeneric {
			continue
		}
		size, err := strconv.Atoi(head[strings.LastIndex(head, " ")+1:])
		require.NoError(t, err, line)
		if isCompiled[symbol] {
			repeated[packageOf(name)] += size
		}
		isCompiled[symbol] = true
	}
	require.Contains(t, repeated, "sync/atomic", "the output of go tool nm has changed")
	for declaredIn, size := range repeated {
		host, _, _ := strings.Cut(declaredIn, "/")
		if !strings.Contains(host, ".") {
			continue // the standard library's types are small, and in every package
		}
		assert.LessOrEqual(t, size, maxRepeatedCode, "a build repeats %d KiB of the generic code of %s: "+
			"give the fields that hold its types an interface, as package sorted does", size>>10, declaredIn)
	}
}

// packageOf returns the import path at the start of a symbol, such as sync/atomic.(*Pointer.
func packageOf(symbol string) string {
	folder, rest := path.Split(symbol)
	name, _, _ := strings.Cut(rest, ".")
	return folder + name
}

func goOutput(t *testing.T, dir string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, stderr.String())
	return string(out)
}
