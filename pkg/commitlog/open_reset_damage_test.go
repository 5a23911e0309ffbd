package commitlog_test

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/vfs/memfs"
)

// A repair installs a checkpoint over a damaged log that contradicts it, and a crash can come before the Reset.
func TestOpenFinishesTheResetOfADeposedLeadersDamagedLog(t *testing.T) {
	whole := memfs.New()
	require.NoError(t, open(t, small(whole)).Append(entries(1, 80, resetTo.Term+1, 100)))
	for name, harm := range map[string]func(*memfs.FS, string) error{
		"removed":  (*memfs.FS).Remove,
		"headless": func(fs *memfs.FS, p string) error { return fs.Corrupt(p, 20, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, segment := range segments(t, whole) {
				fs := whole.Kill()
				require.NoError(t, harm(fs, path.Join(dir, segment)))
				l := open(t, afterReset(fs))
				require.Equal(t, resetTo.Index, l.Last(), segment)
				require.False(t, l.Quarantined(), segment)
				require.Empty(t, segments(t, fs), segment)
			}
		})
	}
}
