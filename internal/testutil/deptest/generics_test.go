package deptest_test

import (
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/deptest"
)

// maxRepeatedCode bounds the machine code that a build compiles again for one package's generic types and functions. The
// compiler needs about four seconds for a MiB. Our own code, with each function compiled once, has about twenty.
const maxRepeatedCode = 1 << 20

// genericFunction matches a line of go tool nm -size, and captures the size, the symbol and the package that declares it.
var genericFunction = regexp.MustCompile(`(?m) (\d+) T (([\w./-]+?)\.(?:\(\*)?\w+\[.*)$`)

// Go compiles all methods of a generic type again in each package that can reach the type (go.dev/issue/56718). The linker
// drops the copies, so only the time of a build shows them. After make build, this test compiles nothing.
func TestGenericTypesAreNotCompiledAgainAndAgain(t *testing.T) {
	root := readFolders(t)
	archives := goOutput(t, root, "list", "-export", "-deps", "-f",
		`{{if and .Module (eq .Module.Path "`+deptest.Module+`")}}{{.Export}}{{end}}`, "./cmd/logd", "./cmd/logproxy")
	symbols := goOutput(t, root, append([]string{"tool", "nm", "-size", "-sort", "none"}, strings.Fields(archives)...)...)

	isCompiled := map[string]bool{}
	repeated := map[string]int{}
	for _, match := range genericFunction.FindAllStringSubmatch(symbols, -1) {
		size, err := strconv.Atoi(match[1])
		require.NoError(t, err)
		symbol, declaredIn := match[2], match[3]
		if isCompiled[symbol] {
			repeated[declaredIn] += size
		}
		isCompiled[symbol] = true
	}
	require.Contains(t, repeated, "sync/atomic", "the output of go tool nm has changed")
	for declaredIn, size := range repeated {
		assert.LessOrEqual(t, size, maxRepeatedCode, "a build repeats %d KiB of the generic code of %s: "+
			"give the fields that hold its types an interface, as package sorted does", size>>10, declaredIn)
	}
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
