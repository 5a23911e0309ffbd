package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// hostsFile is the hosts file of all the test's hosts.
type hostsFile struct {
	t     *testing.T
	file  string
	addrs map[string]string
}

// newHostsFile replaces the machine's hosts file with the test's own, for this process and its children.
func newHostsFile(t *testing.T) *hostsFile {
	t.Helper()
	n := &hostsFile{t: t, file: filepath.Join(t.TempDir(), "hosts"), addrs: map[string]string{}}
	n.write()
	require.NoError(t, syscall.Mount(n.file, "/etc/hosts", "", syscall.MS_BIND, ""))
	return n
}

// set gives a name an address. An empty addr removes the name.
func (n *hostsFile) set(name, addr string) {
	n.addrs[name] = addr
	n.write()
}

// write keeps the file's inode, because the mount refers to the inode.
func (n *hostsFile) write() {
	n.t.Helper()
	var b strings.Builder
	b.WriteString("127.0.0.1 localhost\n")
	for name, addr := range n.addrs {
		if addr != "" {
			fmt.Fprintf(&b, "%s %s\n", addr, name)
		}
	}
	require.NoError(n.t, os.WriteFile(n.file, []byte(b.String()), 0o600))
}

// prepareNamedHosts prepares a cluster on hosts that know each other by name.
func prepareNamedHosts(t *testing.T) (*world, *hosts, *hostsFile) {
	t.Helper()
	h := newHosts(t)
	dns := newHostsFile(t)
	w := prepare(t, h.Hosts)
	proxyHost := hostOf(t, w.proxy.Admin)
	dns.set("proxy1.test", proxyHost)
	editFile(t, w.proxy.Config, func(text string) string {
		text = strings.Replace(text, "gossip {", "gossip {\n  advertise_address = \"proxy1.test\"", 1)
		for i := range w.Nodes {
			text = strings.ReplaceAll(text, fmt.Sprintf("%q", h.Address(i+1)+":8401"), fmt.Sprintf("\"node%d.test:8401\"", i+1))
		}
		return text
	})
	for i, n := range w.Nodes {
		dns.set(n.Name+".test", h.Address(i+1))
		editFile(t, n.Config, func(text string) string {
			for i := range w.Nodes {
				text = strings.ReplaceAll(text, fmt.Sprintf("%q", h.Address(i+1)+":8401"), fmt.Sprintf("\"node%d.test:8401\"", i+1))
			}
			bind := fmt.Sprintf("bind_addr        = %q", h.Address(i+1))
			require.Contains(t, text, bind)
			return strings.Replace(text, bind, fmt.Sprintf("bind_addr = \"0.0.0.0\"\nadvertise_addr = %q", n.Name+".test"), 1)
		})
	}
	return w, h, dns
}

// readdress gives a stopped node another address under its name.
func (w *world) readdress(h *hosts, dns *hostsFile, n *harness.Node, i int) {
	w.t.Helper()
	ns := fmt.Sprintf("h%d", w.hostNumber(n))
	h.ip(fmt.Sprintf("-n %s addr del %s/24 dev eth0", ns, hostOf(w.t, n.RPC)))
	h.ip(fmt.Sprintf("-n %s addr add %s/24 dev eth0", ns, h.Address(i)))
	w.setHost(n, h.Address(i))
	dns.set(n.Name+".test", h.Address(i))
}

// Nodes are known by name, and the names move to other addresses: those of a follower and of the leader under
// load, and then all at once. No configuration changes.
func TestSystemHostNamesChangeAddress(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h, dns := prepareNamedHosts(t)
	w.up()
	uuid := w.awaitCluster(w.Nodes...)
	for _, s := range w.servers(w.Nodes[0]) {
		require.Contains(t, s.GetRpcAddr(), ".test:8400", "the node advertises its host name")
	}
	tr := w.load()
	tr.more(200)
	for i, n := range []*harness.Node{w.follower(), w.leader()} {
		id := w.stats(n).GetNodeId()
		w.kill(n)
		w.readdress(h, dns, n, 51+i)
		w.boot(n)
		require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
		require.Equal(t, id, w.stats(n).GetNodeId())
		w.awaitFailedMembers(n, 0)
		tr.more(200)
	}
	tr.finish()

	next := w.nextOffset("client")
	w.kill(w.Nodes...)
	for i, n := range w.Nodes {
		w.readdress(h, dns, n, 61+i)
	}
	w.boot(w.Nodes...)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	off, err := produce(w.ctx, w.naive(), "after")
	require.NoError(t, err)
	require.Equal(t, next, off, "nothing is lost")
	for _, n := range w.Nodes {
		w.awaitFailedMembers(n, 0)
	}
	w.requireToleratesAnyNodeDown()
	// After a restart the proxy knows only the names.
	require.NoError(t, w.proxy.Kill())
	require.NoError(t, w.proxy.Start())
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	_, err = produce(w.ctx, w.naive(), "anew")
	require.NoError(t, err)
}

// servers returns a node's answer to GetServers.
func (w *world) servers(n *harness.Node) []*logv1.Server {
	w.t.Helper()
	resp, err := logv1.NewLogClient(w.dial("client", n)).GetServers(w.ctx, &logv1.GetServersRequest{})
	require.NoError(w.t, err)
	return resp.GetServers()
}

// A node and a proxy are started before their names have an address. They say so, and
// wait.
func TestSystemHostNamesResolveLate(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h, dns := prepareNamedHosts(t)
	late := w.Nodes[2]
	dns.set(late.Name+".test", "")
	dns.set("proxy1.test", "")
	require.NoError(t, w.Start())
	for _, p := range []*harness.Process{late.Process, w.proxy.Process} {
		w.until(p.Name+" says why it waits", func() error {
			text := testutil.ReadFile(t, p.Log)
			if !strings.Contains(text, "a host name does not resolve") || !strings.Contains(text, p.Name+".test") {
				return fmt.Errorf("the log is:\n%s", text)
			}
			return nil
		})
		require.True(t, p.IsRunning())
	}
	for _, n := range w.Nodes[:2] {
		require.Empty(t, w.stats(n).GetClusterId(), "no cluster forms without the third node")
	}
	dns.set(late.Name+".test", h.Address(3))
	dns.set("proxy1.test", hostOf(t, w.proxy.Admin))
	w.awaitCluster(w.Nodes...)
	require.NoError(t, w.ProxyReady(w.ctx, w.proxy))
	_, err := produce(w.ctx, w.naive(), "they came")
	require.NoError(t, err)

	// A node that is waiting still stops when it is told to.
	w.kill(late)
	dns.set(late.Name+".test", "")
	w.boot(late)
	w.until("the node waits for its name again", func() error {
		if text := testutil.ReadFile(t, late.Log); strings.Count(text, "a host name does not resolve") < 2 {
			return fmt.Errorf("the log is:\n%s", text)
		}
		return nil
	})
	require.NoError(t, late.Stop(w.ctx))
}
