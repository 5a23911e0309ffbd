package tokenfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The new line's line feed would join the old lines, and their tokens would stop working.
func TestAddLeavesAFileWhoseLinesEndInCR(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tokens")
	text := "# the shop\r" + strings.Repeat("a", 64) + " shop\r"
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	_, err := Add(path, "ann", time.Time{})
	require.ErrorContains(t, err, "its lines end in CR")
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, text, string(after))
}
