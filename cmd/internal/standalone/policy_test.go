package standalone

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/authz"
)

func TestWithoutAPolicyAJWTCannotManage(t *testing.T) {
	var c config.Serve
	c.DataDir = t.TempDir()
	c.Listener.JWT = []config.JWT{{Name: "sso"}, {Name: "k8s"}}
	d := dir(c.DataDir)
	require.NoError(t, os.Mkdir(d.generated(""), 0o700))
	require.NoError(t, d.writePolicy(c))
	rules, err := authz.Open(authz.Options{Files: authz.Files{Model: d.generated(modelFile), Policy: d.generated(policyFile)}})
	require.NoError(t, err)
	for principal, mayManage := range map[string]bool{Principal: true, "sso-backup": true, "sso:ann@example.org": false, "k8s:web": false} {
		for action, want := range map[string]bool{"produce": true, "consume": true, "manage": mayManage} {
			answer, err := rules.Ask(authz.Question{Via: proxyName, Principal: principal, Action: action, Object: "orders"})
			require.NoError(t, err)
			require.Equal(t, want, answer.Allowed, "%s %s: %s", principal, action, answer.Why)
		}
	}

	require.True(t, AllowsManage(c.DataDir))
	c.ACL.Policy = "own.csv"
	require.NoError(t, d.writePolicy(c))
	require.False(t, AllowsManage(c.DataDir))
}
