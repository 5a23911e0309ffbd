package e2e_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/discovery/zk"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

const zkPath = "/discovery/test/logd"

// zkWorld is a cluster that registers in a real ZooKeeper, and a proxy that discovers the nodes only through ZooKeeper.
type zkWorld struct {
	*world
	server *harness.ZooKeeper
	config zk.Config // the servers, path and credentials with which the nodes register
}

// prepareZKWorld configures a zkWorld without starting it. If tls is true, the nodes and the proxy use ZooKeeper's TLS
// port.
func prepareZKWorld(t *testing.T, tls bool) *zkWorld {
	t.Helper()
	z := &zkWorld{config: zk.Config{Path: zkPath, User: "logd", Password: "secret"}}
	w := prepare(t, nil)
	z.world = w
	opt := harness.ZooKeeperOptions{Dir: filepath.Dir(w.Nodes[0].DataDir), Host: w.Host(210)}
	if tls {
		opt.PEM, opt.CA = z.issueServerCert(opt.Host)
	}
	server, err := harness.NewZooKeeper(opt)
	if errors.Is(err, harness.ErrNoZooKeeper) && os.Getenv("LOGD_TEST_ZOOKEEPER") == "" {
		t.Skip(err)
	}
	require.NoError(t, err)
	z.server = server
	t.Cleanup(func() {
		if server.IsRunning() {
			require.NoError(t, server.Kill())
		}
		if t.Failed() {
			t.Logf("the end of ZooKeeper's log:\n%s", server.Tail(20))
		}
	})
	z.config.Servers = []string{server.Addr}
	settings := func(name string) string {
		f := w.Cert(name)
		text := fmt.Sprintf("servers = [%q]\n  path = %q\n  session_timeout = \"2s\"\n", server.Addr, zkPath)
		if tls {
			text = strings.Replace(text, server.Addr, server.TLS, 1)
			text += fmt.Sprintf("  tls {\n    ca_file = %q\n    cert_file = %q\n    key_file = %q\n  }\n", f.CA, f.Cert, f.Key)
		}
		return text
	}
	for _, n := range w.Nodes {
		editFile(t, n.Config, func(text string) string {
			return text + "\nregister \"zookeeper\" {\n  " + settings(n.Name) + "  user = \"logd\"\n  password = \"secret\"\n}\n"
		})
	}
	editFile(t, w.proxy.Config, func(text string) string {
		return text + "\ndiscovery \"zookeeper\" {\n  " + settings(w.proxy.Name) + "}\n"
	})
	return z
}

// issueServerCert issues a certificate for host, which ZooKeeper uses from its next start. It returns the file with the
// key and the certificate, and the file of the CA.
func (z *zkWorld) issueServerCert(host string) (pem, ca string) {
	z.t.Helper()
	z.reissueCert(z.CA(), tlsconf.RoleStorage, "zookeeper", host)
	f := z.Cert("zookeeper")
	pem = filepath.Join(filepath.Dir(z.Nodes[0].DataDir), "zookeeper.pem")
	require.NoError(z.t, os.WriteFile(pem, []byte(testutil.ReadFile(z.t, f.Key)+testutil.ReadFile(z.t, f.Cert)), 0o600))
	return pem, f.CA
}

// session opens the test's own connection to ZooKeeper.
func (z *zkWorld) session(cfg zk.Config) *zk.Conn {
	z.t.Helper()
	var c *zk.Conn
	z.until("ZooKeeper answers", func() (err error) {
		c, err = zk.Dial(z.ctx, cfg)
		return err
	})
	return c
}

var memberName = regexp.MustCompile(`^member_\d{10}$`)

// members returns the registered addresses, by name of the znode.
func (z *zkWorld) members() (map[string]string, error) {
	c, err := zk.Dial(z.ctx, z.config)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var names []string
	if _, err := c.Children(z.ctx, z.config.Path, func(name string) { names = append(names, name) }); err != nil {
		return nil, err
	}
	found := map[string]string{}
	for _, name := range names {
		if !memberName.MatchString(name) {
			return nil, fmt.Errorf("%q is not a valid member name", name)
		}
		data, err := c.Get(z.ctx, z.config.Path+"/"+name)
		if errors.Is(err, zk.ErrNoNode) {
			continue
		}
		if err != nil {
			return nil, err
		}
		m, err := zk.ParseMember(data)
		if err != nil {
			return nil, err
		}
		found[name], err = m.Addr()
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// awaitRegistered waits until exactly these nodes are registered, each once.
func (z *zkWorld) awaitRegistered(nodes ...*harness.Node) {
	z.t.Helper()
	z.until(fmt.Sprintf("%d nodes are registered", len(nodes)), func() error {
		found, err := z.members()
		if err != nil {
			return err
		}
		countByAddr := map[string]int{}
		for _, addr := range found {
			countByAddr[addr]++
		}
		for _, n := range nodes {
			if countByAddr[n.RPC] != 1 || len(found) != len(nodes) {
				return fmt.Errorf("the registered members are %v", found)
			}
		}
		if len(found) != len(nodes) {
			return fmt.Errorf("the registered members are %v", found)
		}
		return nil
	})
}

func (z *zkWorld) requireServes(what string) {
	z.t.Helper()
	_, err := produce(z.ctx, z.naive(), what)
	require.NoError(z.t, err, what)
}

// The registrations in ZooKeeper follow the nodes as they are killed, stopped, or paused until their session expires.
// The cluster and the proxy keep serving, no matter what happens to ZooKeeper.
func TestSystemZooKeeper(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	z := prepareZKWorld(t, false)
	require.NoError(t, z.Start()) // the nodes and the proxy start before ZooKeeper
	for _, n := range z.Nodes {
		require.NoError(t, z.NodeReady(z.ctx, n), "a node does not need ZooKeeper")
	}
	require.NoError(t, z.server.Start())
	z.awaitRegistered(z.Nodes...)
	require.NoError(t, z.ProxyReady(z.ctx, z.proxy))
	z.requireServes("in the beginning")
	for _, n := range z.Nodes {
		status, err := harness.Get(z.ctx, "http://"+n.Admin+"/api/status")
		require.NoError(t, err)
		require.Regexp(t, `"member": ?"`+zkPath+`/member_`, status)
		require.Equal(t, 1.0, z.metric(n, "logd_registered"))
	}

	// A client without the nodes' credentials can read, but cannot remove anything.
	anonymous := z.session(zk.Config{Servers: z.config.Servers, Path: zkPath})
	found, err := z.members()
	require.NoError(t, err)
	for name := range found {
		require.ErrorContains(t, anonymous.Remove(z.ctx, zkPath+"/"+name), "NoAuth")
	}
	require.NoError(t, anonymous.Close())

	victim := z.follower()
	z.kill(victim)
	z.awaitRegistered(z.others(victim)...)
	z.boot(victim)
	z.awaitRegistered(z.Nodes...)

	victim = z.leader()
	require.NoError(t, victim.Stop(z.ctx))
	found, err = z.members() // no wait: the node has deregistered itself
	require.NoError(t, err)
	require.NotContains(t, slices.Collect(maps.Values(found)), victim.RPC)
	z.requireServes("with one stopped")
	z.boot(victim)
	z.awaitRegistered(z.Nodes...)

	victim = z.follower()
	require.NoError(t, victim.Signal(syscall.SIGSTOP))
	z.awaitRegistered(z.others(victim)...)
	require.NoError(t, victim.Signal(syscall.SIGCONT))
	z.awaitRegistered(z.Nodes...)

	// An operator removes the znodes of running nodes, which then register again.
	authorized := z.session(z.config)
	for name := range found {
		require.NoError(t, authorized.Remove(z.ctx, zkPath+"/"+name))
	}
	require.NoError(t, authorized.Close())
	z.awaitRegistered(z.Nodes...)

	// ZooKeeper is killed, and comes back with the data on its disk.
	for range 2 {
		require.NoError(t, z.server.Kill())
		z.requireServes("without a ZooKeeper")
		victim = z.leader()
		z.kill(victim)
		z.requireServes("without a ZooKeeper and a leader")
		z.boot(victim)
		require.NoError(t, z.server.Start())
		z.awaitRegistered(z.Nodes...)
		z.requireServes("with ZooKeeper again")
	}
	require.NoError(t, z.proxy.Kill())
	require.NoError(t, z.proxy.Start())
	require.NoError(t, z.ProxyReady(z.ctx, z.proxy))
	z.requireServes("in the end")
}

// Registration works over mutual TLS. ZooKeeper refuses a client without TLS, and a client refuses a ZooKeeper whose
// certificate is for another host.
func TestSystemZooKeeperTLS(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	z := prepareZKWorld(t, true)
	require.NoError(t, z.server.Start())
	require.NoError(t, z.Start())
	z.awaitRegistered(z.Nodes...)
	require.NoError(t, z.ProxyReady(z.ctx, z.proxy))
	z.requireServes("over TLS")

	ctx, cancel := context.WithTimeout(z.ctx, waitTimeout)
	defer cancel()
	_, err := zk.Dial(ctx, zk.Config{Servers: []string{z.server.TLS}, Path: zkPath})
	require.Error(t, err)
	f := z.Cert("client")
	withTLS := zk.Config{Servers: []string{z.server.TLS}, Path: zkPath, CAFile: f.CA, CertFile: f.Cert, KeyFile: f.Key}
	require.NoError(t, z.session(withTLS).Close())

	require.NoError(t, z.server.Kill())
	z.issueServerCert(z.Host(211))
	require.NoError(t, z.server.Start())
	z.until("the client refuses a certificate for another host", func() error {
		c, err := zk.Dial(z.ctx, withTLS)
		if err == nil {
			return harness.Permanent(errors.Join(errors.New("the client accepted a certificate for another host"), c.Close()))
		}
		if errors.As(err, new(x509.HostnameError)) {
			return nil
		}
		return err
	})
}

// A client that knows only ZooKeeper finds a proxy that takes its writes, until that proxy stops.
func TestSystemZooKeeperHasAGateway(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	z := prepareZKWorld(t, false)
	z.config.Path = "/discovery/test/logproxy"
	gateway := z.addGateway(fmt.Sprintf("register \"zookeeper\" {\n  servers = [%q]\n  path = %q\n  user = %q\n  password = %q\n}\n",
		z.server.Addr, z.config.Path, z.config.User, z.config.Password)) // the nodes' user may own the parents of the path
	require.NoError(t, z.server.Start())
	require.NoError(t, z.Start())
	var found map[string]string
	z.until("the proxy is registered", func() (err error) {
		found, err = z.members()
		if err == nil && len(found) != 1 {
			err = fmt.Errorf("the registered members are %v", found)
		}
		return err
	})
	source, err := tlsconf.Load(z.Cert("client"))
	require.NoError(t, err)
	c, err := client.Dial(slices.Collect(maps.Values(found))[0], source.Client(tlsconf.ALPNgRPC, tlsconf.RoleProxy, gateway.Name))
	require.NoError(t, err)
	defer c.Close()
	_, err = c.Produce(z.ctx, &logv1.Record{Value: []byte("found")})
	require.NoError(t, err)

	require.NoError(t, gateway.Stop(z.ctx))
	found, err = z.members()
	require.NoError(t, err)
	require.Empty(t, found)
}
