package syntax_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

func TestCheckNamesTheFirstBadPart(t *testing.T) {
	for path, want := range map[string]string{"/": "", "//a": "", "/a/": "", "/a/./..": ".", "/..": "..", "/a b/c": "a b", "/é": "é", "/\x7f": "\x7f"} {
		require.ErrorContains(t, syntax.CheckZNode(path), fmt.Sprintf(": %q is not", want), path)
	}
	require.NoError(t, syntax.CheckZNode("/discovery/!~/..."))
}
