package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/portblock"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The rules and the sidecar's policy come from the manual.
func TestAClusterRunsOnStandardSPIFFEIDs(t *testing.T) {
	t.Parallel()
	const ns = "spiffe://example.org/ns/"
	page, err := os.ReadFile("../../docs/reference/permissions.md")
	require.NoError(t, err)
	manual := regexp.MustCompile("(?s)## SPIFFE ids.*?```hcl\n(.*?)```.*?```csv\n(.*?)```").FindStringSubmatch(string(page))
	require.NotNil(t, manual)
	settings := strings.Replace(manual[1], "[", `["storage/node2=`+ns+`logd/sa/node2",`, 1)

	ca, key, r := tlstest.NewCA(t, "company"), membership.GenerateKey(), processStops{}
	node1, node2, web, gateway := testutil.Ports(t), testutil.Ports(t), testutil.Ports(t), testutil.Ports(t)
	write := func(format string, args ...any) string {
		file := filepath.Join(t.TempDir(), "etc", "file") // processStops names a process by the directory above etc
		require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, strings.NewReplacer("; ", "\n", "HOST", "127.0.0.1").Replace(format), args...), 0o600))
		return file
	}
	tlsBlock := func(account string) string {
		f := ca.SVID(t, ns+account)
		return fmt.Sprintf("tls {\nca_file = %q\ncert_file = %q\nkey_file = %q\n}\n", f.CA, f.Cert, f.Key)
	}
	policy := write("%s; p, node1, *, join; p, node2, *, join; p, %[2]slogd/sa/ops, *, admin; "+
		"p, %[2]slogd/sa/gateway, %[2]sbatch/*, impersonate.as; p, %[2]sbatch/sa/report, orders.*, consume", manual[2], ns)
	node := func(name string, port int, join string) string {
		return write(`%s; %s; %s; data_dir = %q; gossip_key = %q; bind_addr = "HOST"; acl { policy = %q }; ports {; rpc = %d; gossip = %d; admin = 0; }`,
			settings, tlsBlock("logd/sa/"+name), join, t.TempDir(), key, policy, port, port+1)
	}
	proxy := func(account string, port int, listenerTLS string) string {
		return write(`%s; upstream {; %s}; listener {; address = "HOST:%d"; %s}; admin { address = "HOST:0" }; `+
			`gossip {; address = "HOST:0"; retry_join = ["HOST:%d"]; key = %q; }`, settings, tlsBlock(account), port, listenerTLS, node1+1, key)
	}
	first := node("node1", node1, "bootstrap_expect = 1")
	waitReady(t, r.start(t, "logd agent -config "+first))
	waitReady(t, r.start(t, "logd agent -config "+node("node2", node2, `retry_join = ["`+portblock.Addr(node1+1)+`"]`)))
	waitReady(t, r.start(t, "logproxy agent -config "+proxy("shop/sa/web", web, "")))
	waitReady(t, r.start(t, "logproxy agent -config "+proxy("logd/sa/gateway", gateway, tlsBlock("logd/sa/gateway"))))

	conf, err := config.LoadNode(config.From{Paths: []string{first}})
	require.NoError(t, err)
	rules := "LOGD_SPIFFE_ROLES=" + strings.Join(conf.SPIFFERoles, ", ")
	as := func(f tlsconf.Files, port int, command string) result {
		return logdIn(t, []string{rules, "LOGD_CACERT=" + f.CA, "LOGD_CERT=" + f.Cert, "LOGD_KEY=" + f.Key, "LOGD_ADDR=" + portblock.Addr(port)}, "", strings.Fields(command)...)
	}
	got := logd(t, "", "produce", "-address", portblock.Addr(web), "-topic", "orders.eu", "paid")
	require.Zero(t, got.code, got.stderr)
	const read = "consume -topic orders.eu -from earliest -follow -n 1"
	report, ops := ca.SVID(t, ns+"batch/sa/report"), ca.SVID(t, ns+"logd/sa/ops")
	for _, port := range []int{node1, gateway} {
		require.Equal(t, "paid\n", as(report, port, read).stdout)
		require.Regexp(t, "batch/sa/web.* may not consume", as(ca.SVID(t, ns+"batch/sa/web"), port, read).stderr)
	}
	require.Contains(t, as(ops, node1, "members").stdout, "node2")
	require.Contains(t, as(ops, node1, "tls show -ca "+ops.CA+" "+ops.Cert).stdout, "Role: admin")

	mapping, err := tlsconf.ParseMapping("", conf.SPIFFERoles)
	require.NoError(t, err)
	get := func(f tlsconf.Files) (string, error) {
		source, err := mapping.Load(f)
		require.NoError(t, err)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+portblock.Addr(gateway)+"/v1/topics/orders.eu/records/0", nil)
		require.NoError(t, err)
		resp, err := (&http.Transport{TLSClientConfig: source.Client("", "", ""), DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return string(body), err
	}
	body, err := get(report)
	require.NoError(t, err)
	require.Equal(t, "paid", body)
	_, err = get(ca.Files(t, tlsconf.RoleClient, "alice"))
	require.Error(t, err, "the listener refuses a client of another cluster")

	mirror := write(`mirror {; from {; addresses = ["HOST:7000"]; %s}; to {; addresses = ["HOST:7100"]; %[1]s}; }`, tlsBlock("logd/sa/ops"))
	require.Zero(t, logdIn(t, []string{rules}, "", "validate", mirror).code)
	for setting, want := range map[string]string{
		`cluster = ""`:      "Invalid cluster",
		`spiffe_roles = []`: "spiffe_roles",
		`spiffe_roles = ["admin=spiffe://example.org/*"]`: "Invalid spiffe_roles",
	} {
		got := logd(t, "", "validate", first, write("%s", setting))
		require.Contains(t, got.stdout+got.stderr, want)
	}
}
