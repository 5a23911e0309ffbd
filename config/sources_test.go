package config_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestDiscoveryFromVariablesAndFlags(t *testing.T) {
	type sources = []config.Discovery
	for name, tc := range map[string]struct {
		file, variables, flags string
		want                   sources
		problem                string
	}{
		"gossip is the default, even with nothing to join": {variables: "GOSSIP_KEY_FILE=k DISCOVERY_DNS_NAME=", want: sources{{Kind: "serf"}}},
		"DNS replaces gossip": {
			variables: "GOSSIP_RETRY_JOIN=a:1 DISCOVERY_DNS_NAME=logd DISCOVERY_DNS_PORT=8400",
			want:      sources{{Kind: "dns", Name: "logd", Port: 8400}},
		},
		"a repeated flag overrides a variable": {
			variables: "DISCOVERY_STATIC_NODES=c:1", flags: "-discovery-static-nodes a:1 -discovery-static-nodes b:1",
			want: sources{{Kind: "static", Nodes: []string{"a:1", "b:1"}}},
		},
		"variables complete and extend a file": {
			file: `discovery "dns" { srv = true }`, variables: "DISCOVERY_STATIC_NODES=a:1,b:1 DISCOVERY_DNS_NAME=logd",
			want: sources{{Kind: "dns", Name: "logd", SRV: true}, {Kind: "static", Nodes: []string{"a:1", "b:1"}}},
		},
		"an inner block":    {variables: "DISCOVERY_ZOOKEEPER_TLS_CA_FILE=ca", problem: "discovery.zookeeper.tls.cert_file: required"},
		"a missing setting": {variables: "DISCOVERY_DNS_NAME=logd", problem: "discovery.dns.port: required"},
		"a wrong value":     {variables: "DISCOVERY_DNS_PORT=rpc", problem: `"rpc" is not a number (environment LOGPROXY_DISCOVERY_DNS_PORT)`},
	} {
		t.Run(name, func(t *testing.T) {
			var from config.From
			for v := range strings.FieldsSeq("UPSTREAM_TLS_CA_FILE=a UPSTREAM_TLS_CERT_FILE=b UPSTREAM_TLS_KEY_FILE=c " + tc.variables) {
				from.Environ = append(from.Environ, "LOGPROXY_"+v)
			}
			if tc.file != "" {
				from.Paths = []string{filepath.Join(t.TempDir(), "proxy.hcl")}
				require.NoError(t, os.WriteFile(from.Paths[0], []byte(tc.file), 0o600))
			}
			fs := flag.NewFlagSet("", flag.ContinueOnError)
			from.Bind(fs, map[string]string{"discovery.static.nodes": ""})
			require.NoError(t, fs.Parse(strings.Fields(tc.flags)))
			c, err := config.LoadProxy(from)
			if tc.problem != "" {
				require.ErrorContains(t, err, tc.problem)
				return
			}
			require.NoError(t, err)
			require.Equal(t, tc.want, c.Sources())
		})
	}
}
