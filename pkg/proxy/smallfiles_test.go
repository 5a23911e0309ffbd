package proxy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
)

func TestCorruptFilesInTheDataDirectoryAreReplaced(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	addrs := func(addr string) string { return fmt.Sprintf(`{"listener":%q,"gossip":%[1]q,"admin":%[1]q}`, addr) }
	for name, tc := range map[string]struct{ file, text string }{
		"a flipped bit in the uuid": {"cluster", string(uuid[0]^1) + uuid[1:] + "\n"},
		"half a uuid":               {"cluster", uuid[:18]},
		"a port out of range":       {"addrs.json", addrs("127.0.0.1:74000")},
		"a letter in a port":        {"addrs.json", addrs("127.0.0.1:3t000")},
		"a port that is taken":      {"addrs.json", addrs(n.addr)},
		"no JSON":                   {"addrs.json", "\x00\x00"},
		"no snapshot":               {"gossip.snapshot", "alive: n1 127.0.0.1:74000\n\x00\x00"},
	} {
		t.Run(name, func(t *testing.T) {
			c := conf(t, ca, n)
			c.DataDir, c.Gossip.Key = t.TempDir(), gossipKey
			c.Discovery = append(c.Discovery, config.Discovery{Kind: "serf"})
			path := filepath.Join(c.DataDir, tc.file)
			require.NoError(t, os.WriteFile(path, []byte(tc.text), 0o600))
			r := run(t, c)
			r.SkipLeave()
			r.awaitReady(t)
			testutil.Eventually(t, bound, func() error {
				if testutil.ReadFile(t, path) == tc.text {
					return fmt.Errorf("%s is still corrupt", tc.file)
				}
				return nil
			})
			require.Empty(t, r.Status().FormerID)
		})
	}
}
