package provision

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/authz"
)

func proxyOf(t *testing.T, dir, machine string) config.Proxy {
	t.Helper()
	conf, err := config.LoadProxy(config.From{Paths: []string{filepath.Join(dir, machine, "logproxy", "logproxy.hcl")}})
	require.NoError(t, err)
	return conf
}

func TestReplicasShareAPrincipalAndApplicationsDoNot(t *testing.T) {
	for _, first := range [][]string{{"web1"}, {"web1", "web2"}} {
		dir := t.TempDir()
		for _, o := range []Options{
			{Nodes: []string{"db"}, Proxies: first},
			{Proxies: []string{"mail1"}, App: "mail"},
			{Proxies: []string{"web2", "web1"}},
			{Proxies: []string{"web3", "web2"}},
			{Proxies: []string{"mail1", "mail2"}},
			{Proxies: []string{"web1", "mail1"}}, // as for new certificates
		} {
			o.Dir = dir
			_, err := Run(o)
			require.NoError(t, err, o.Proxies)
		}
		for machine, want := range map[string]string{"web1": "web1", "web2": "web1", "web3": "web1", "mail1": "mail", "mail2": "mail"} {
			require.Equal(t, "proxy/"+want, proxyOf(t, dir, machine).Principal, machine)
		}
		_, err := Run(Options{Dir: dir, Proxies: []string{"web4"}})
		require.ErrorContains(t, err, "add -app web4; for a replica, name only one of the existing machines beside it in -proxies, such as web1")
		require.NoDirExists(t, filepath.Join(dir, "web4"))
	}
}

func TestTheClientsOfAGrownServerKeepTheirPrincipalAndPermissions(t *testing.T) {
	for _, tc := range []struct {
		app       string
		hadOwnACL bool
	}{{"", false}, {"shop", false}, {"", true}} {
		dir, data := t.TempDir(), t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(data, "serve"), 0o700))
		if !tc.hadOwnACL {
			require.NoError(t, os.WriteFile(filepath.Join(data, "serve", "policy.csv"), nil, 0o600))
		}
		_, err := Run(Options{Dir: dir, Grow: data, Nodes: []string{"a", "b", "c"}, Proxies: []string{"web"}, App: tc.app})
		require.NoError(t, err)
		_, err = Run(Options{Dir: dir, Proxies: []string{"mail"}, App: "mail"})
		require.NoError(t, err)
		rules, err := authz.Open(authz.Options{Files: authz.Files{Model: filepath.Join(dir, modelFile), Policy: filepath.Join(dir, rulesFile)}})
		require.NoError(t, err)
		may := func(machine, action string) bool {
			p := proxyOf(t, dir, machine)
			answer, err := rules.Ask(authz.Question{Via: p.Name, Principal: p.Principal, Action: action, Object: "*"})
			require.NoError(t, err)
			return answer.Allowed
		}
		require.Equal(t, "app", proxyOf(t, dir, "web").Principal)
		require.True(t, may("web", "produce") && may("web", "consume"))
		require.Equal(t, !tc.hadOwnACL, may("web", "manage"))
		require.False(t, may("mail", "manage"))
	}
}
