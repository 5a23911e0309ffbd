package agent_test

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/agent"
)

const serverset = "/discovery/test/logd"

func withRegister(c config.Node, server string) config.Node {
	c.Register = []config.Register{{Kind: "zookeeper", Servers: []string{server}, Path: serverset}}
	return c
}

// awaitMembers waits until the serverset has exactly these addresses.
func awaitMembers(t *testing.T, s *zktest.Server, addrs ...string) {
	t.Helper()
	testutil.Eventually(t, timeout, func() error {
		found := map[string]bool{}
		for _, data := range s.Children(serverset) {
			found[data] = true
		}
		for _, addr := range addrs {
			host, port, err := net.SplitHostPort(addr)
			require.NoError(t, err)
			if !found[fmt.Sprintf(`{"serviceEndpoint":{"host":%q,"port":%s},"additionalEndpoints":{},"status":"ALIVE"}`, host, port)] {
				return fmt.Errorf("%s is not among %v", addr, found)
			}
		}
		if len(found) != len(addrs) {
			return fmt.Errorf("members are %v", found)
		}
		return nil
	})
}

func TestANodeIsRegisteredWhileItIsReady(t *testing.T) {
	t.Parallel()
	s := zktest.New(t)
	elsewhere := newWorld(t)
	waiting := elsewhere.start(withRegister(elsewhere.config("n2", 2), s.Addr())) // waits forever, since no other node joins
	w := newWorld(t)
	n := w.start(withRegister(w.config("n1", 1), s.Addr()))
	n.waitUntil("ready", isReady)
	awaitMembers(t, s, n.Addr())
	before := s.Children(serverset)
	s.Cut()
	testutil.Eventually(t, timeout, func() error {
		if maps.Equal(before, s.Children(serverset)) {
			return errors.New("the member of the lost session is still there")
		}
		return nil
	})
	awaitMembers(t, s, n.Addr())
	require.NotEmpty(t, waiting.NotReady(), "the unregistered node is the one that is not ready")
	n.drain()
	require.Empty(t, s.Children(serverset), "an orderly end leaves no member")
}

func TestANodeServesWithoutItsZooKeeper(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	c := withRegister(w.config("n1", 1), silent.Addr().String())
	c.Register[0].User, c.Register[0].PasswordFile = "u", filepath.Join(w.dir, "missing")
	n := w.start(c)
	n.waitUntil("ready", isReady)
	require.Equal(t, uint64(0), w.produce("x", n))
	n.drain()
}

func TestCheckOpensTheFilesOfTheRegisterBlock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := withRegister(w.config("n1", 1), "127.0.0.1:1")
	require.NoError(t, agent.Check(c))
	r := &c.Register[0]
	r.User, r.PasswordFile, r.TLS = "u", filepath.Join(w.dir, "missing"), config.TLS{CAFile: c.TLS.KeyFile, CertFile: c.TLS.CertFile, KeyFile: c.TLS.KeyFile}
	err := agent.Check(c)
	require.ErrorContains(t, err, "register.zookeeper.password_file")
	require.ErrorContains(t, err, "register.zookeeper.tls")
	require.NoError(t, os.WriteFile(r.PasswordFile, []byte("p\n"), 0o600))
	r.TLS.CAFile = c.TLS.CAFile
	require.NoError(t, agent.Check(c))
}
