package syntax

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyUTCIsTakenForUTC(t *testing.T) {
	file := filepath.Join(t.TempDir(), "localtime")
	for _, tz := range []string{"", ":", "UTC", ":UTC", "utc", "UTC0", "UTC+00:00", "<+00>0", "/usr/share/zoneinfo/UTC", ":" + file} {
		t.Setenv("TZ", tz)
		require.NoError(t, checkSystemIsUTC(file), tz)
	}
	for _, tz := range []string{"Europe/Berlim", "JST-9", "UTC+2", "UTC+0:30", "GMT0BST", "/no/such/zone"} {
		t.Setenv("TZ", tz)
		require.ErrorContains(t, checkSystemIsUTC(file), tz)
	}
	require.NoError(t, os.Unsetenv("TZ"))
	require.NoError(t, checkSystemIsUTC(file))
	require.NoError(t, os.Symlink("missing/Asia/Tokyo", file))
	require.ErrorContains(t, checkSystemIsUTC(file), "cannot be read")
}
