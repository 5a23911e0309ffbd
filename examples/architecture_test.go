package examples_test

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

var rootPath = regexp.MustCompile("`((?:pkg|cmd|config|internal|test|tools|deploy|docs)/[^`]+)`")

// Each file and folder that the pages for engineers send a reader to exists.
func TestArchitectureNamesExistingFiles(t *testing.T) {
	for _, page := range []string{"../ARCHITECTURE.md", "../CONTRIBUTING.md"} {
		spans := rootPath.FindAllStringSubmatch(testutil.ReadFile(t, page), -1)
		require.NotEmpty(t, spans)
		for _, span := range spans {
			found, err := filepath.Glob(filepath.Join("..", span[1]))
			require.NoError(t, err)
			assert.NotEmpty(t, found, "%s names %s", page, span[1])
		}
	}
}
