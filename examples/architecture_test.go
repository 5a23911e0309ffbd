package examples_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

var (
	codeSpan = regexp.MustCompile("`([^`]+)`")
	rootPath = regexp.MustCompile(`^(pkg|cmd|config|internal|test|deploy|docs)(/|$)`)
)

// Each file and folder that ARCHITECTURE.md sends a reader to exists.
func TestArchitectureNamesExistingFiles(t *testing.T) {
	sections := strings.Split(testutil.ReadFile(t, "../ARCHITECTURE.md"), "\n### ")[1:]
	require.NotEmpty(t, sections)
	for _, section := range sections {
		spans := codeSpan.FindAllStringSubmatch(section, -1)
		folder := spans[0][1] // the folder that the heading names
		for _, span := range spans {
			path := span[1]
			switch {
			case rootPath.MatchString(path):
			case filepath.Ext(path) != "":
				path = filepath.Join(folder, path)
			default:
				continue
			}
			found, err := filepath.Glob(filepath.Join("..", path))
			require.NoError(t, err)
			assert.NotEmpty(t, found, path)
		}
	}
}
