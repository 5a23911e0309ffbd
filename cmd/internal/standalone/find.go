package standalone

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/vfs"
)

// FindNode returns a node's address and the admin certificate from the directory of logd serve or logd dev.
func FindNode(dataDir string) (address string, admin cli.Certs, err error) {
	d := dir(dataDir)
	for _, at := range []struct{ node, certs string }{{dataDir, d.generated("")}, {d.file("node1"), d.file("tls")}} {
		admin = cli.Certs{CACert: filepath.Join(at.certs, "ca.pem"), Cert: filepath.Join(at.certs, "admin.pem"), Key: filepath.Join(at.certs, "admin-key.pem")}
		if _, err := os.Stat(admin.Key); !errors.Is(err, fs.ErrNotExist) {
			addrs, err := datadir.ReadAddrs(vfs.OS{}, filepath.Join(at.node, datadir.AddrsFile))
			return addrs.RPC, admin, err
		}
	}
	return "", cli.Certs{}, fmt.Errorf("%s is not a directory of logd serve or logd dev; for a cluster, give -address and an admin certificate", dataDir)
}
