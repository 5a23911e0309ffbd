package cli

import (
	"flag"
	"testing"

	"github.com/posener/complete"
	"github.com/stretchr/testify/require"
)

// Completion offers only values that can be used literally.
func TestCompletionOffersValuesOnly(t *testing.T) {
	completions := func(usage string) []string {
		fs := flag.NewFlagSet("", flag.ContinueOnError)
		fs.String("x", "", usage)
		return predict(fs.Lookup("x")).Predict(complete.Args{})
	}
	require.Equal(t, []string{"earliest", "latest"}, completions("`earliest|latest|offset|time`; a time is RFC 3339"))
	require.Equal(t, []string{"table", "json"}, completions("`table|json`: how"))
	require.Contains(t, completions("`file|dir`: another survivor"), "complete.go", "completion offers file names, not the placeholders")
	require.Empty(t, completions("`name` of it"))
}
