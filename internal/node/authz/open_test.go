package authz_test

import (
	"os"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/testutil"
)

// Open warns about files that others may write, because these files decide all rights.
func TestOpenWarnsAboutFilesThatOthersMayWrite(t *testing.T) {
	f := write(t, "", "p, alice, *, produce\n")
	for mode, wantWarning := range map[os.FileMode]bool{0o600: false, 0o644: false, 0o664: true, 0o646: true} {
		require.NoError(t, os.Chmod(f.Policy, mode))
		log := new(testutil.Log)
		a, err := authz.Open(authz.Options{Files: f.Files, Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
		require.NoError(t, err)
		const warning = "users other than its owner may write"
		if wantWarning {
			require.Contains(t, log.String(), warning, "%v", mode)
		} else {
			require.NotContains(t, log.String(), warning, "%v", mode)
		}
		require.NoError(t, a.Reload())
	}
}
