package e2e_test

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// addSettings does what a reader does in an editor when a page says "add these settings" to the files that match a pattern.
func addSettings(t *testing.T, pattern, settings string) {
	parse := func(text string) *hclwrite.File {
		file, problems := hclwrite.ParseConfig([]byte(text), pattern, hcl.InitialPos)
		require.Empty(t, problems)
		return file
	}
	paths, err := filepath.Glob(pattern)
	require.NoError(t, err)
	require.NotEmpty(t, paths, pattern)
	for _, path := range paths {
		file := parse(testutil.ReadFile(t, path))
		mergeSettings(file.Body(), parse(settings).Body())
		testutil.ReplaceFile(t, path, string(file.Bytes()))
	}
}

// mergeSettings puts the settings of a block that exists already into that block.
func mergeSettings(into, from *hclwrite.Body) {
	for name, setting := range from.Attributes() {
		into.SetAttributeRaw(name, setting.Expr().BuildTokens(nil))
	}
	for _, block := range from.Blocks() {
		existing := into.FirstMatchingBlock(block.Type(), block.Labels())
		if existing == nil {
			existing = into.AppendNewBlock(block.Type(), block.Labels())
		}
		mergeSettings(existing.Body(), block.Body())
	}
}
