package proxy_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/proxy"
)

func TestAProxySaysWhyItCannotConnect(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	foreignTLS := conf(t, tlstest.NewCA(t, cluster), n).Upstream.TLS
	var bundle []byte
	for _, file := range []string{conf(t, ca, n).Upstream.TLS.CAFile, foreignTLS.CAFile} {
		pem, err := os.ReadFile(file)
		require.NoError(t, err)
		bundle = append(bundle, pem...)
	}
	both := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(both, bundle, 0o600))
	for wantErr, misconfigure := range map[string]func(*config.Proxy){
		"connection refused": func(c *config.Proxy) { c.Discovery[0].Nodes = []string{"127.0.0.1:1"} },
		"unknown authority":  func(c *config.Proxy) { c.Upstream.TLS = foreignTLS },
		"the node refuses the proxy": func(c *config.Proxy) {
			c.Upstream.TLS = foreignTLS
			c.Upstream.TLS.CAFile = both
		},
	} {
		t.Run(wantErr, func(t *testing.T) {
			var log testutil.Log
			c := conf(t, ca, n)
			misconfigure(&c)
			r := runWith(t, c, proxy.Deps{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
			testutil.Eventually(t, bound, func() error {
				if _, body := get(t, r.AdminAddr(), "/readyz"); !strings.Contains(body, wantErr) || !strings.Contains(body, c.Discovery[0].Nodes[0]) {
					return errors.New(body)
				}
				return nil
			})
			require.NotEmpty(t, log.With("[WARN]", "cannot connect", wantErr))
		})
	}
}
