package standalone

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/vfs"
)

// dir is the data directory.
type dir string

func (d dir) file(name string) string { return filepath.Join(string(d), name) }

// generated returns the path of a file that a start makes again if it is missing or corrupt.
func (d dir) generated(name string) string { return filepath.Join(string(d), "serve", name) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// claim creates and checks the directory. It returns the node's name, and a lock on the generated files.
func (d dir) claim() (name string, lock io.Closer, err error) {
	defer func() { err = d.explain(err) }()
	if err := d.checkNotParent(); err != nil {
		return "", nil, err
	}
	if err := (vfs.OS{}).MkdirAll(string(d)); err != nil {
		return "", nil, err
	}
	// Check before making the folder of generated files, which marks the directory as that of logd serve.
	name, err = d.nodeName()
	if err != nil {
		return "", nil, err
	}
	if err := (vfs.OS{}).MkdirAll(d.generated("")); err != nil {
		return "", nil, err
	}
	lock, err = vfs.OS{}.Lock(d.generated("lock"))
	return name, lock, err
}

// explain adds the remedy to an error of the file system.
func (d dir) explain(err error) error {
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return fmt.Errorf("the data directory %s is in use by another logd process: stop that process first", d)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: user %d must own the data directory. Run logd as its owner, or run chown -R %[2]d on it; "+
			"for a container, on the host's directory", err, os.Geteuid())
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: mount a writable volume for the data directory %s", err, d)
	}
	return err
}

// checkNotParent refuses a directory whose records are one level below it. An empty log there would look like data loss.
func (d dir) checkNotParent() error {
	if exists(d.file(datadir.NodeIDFile)) {
		return nil
	}
	if exists(d.file("tls/proxy1.pem")) && exists(d.file("node1")) {
		return fmt.Errorf("%s is a directory of logd dev: choose another one. To keep its records, use logd backup and logd inspect import", d)
	}
	entries, _ := os.ReadDir(string(d)) // the next step reports a directory that cannot be used
	for _, e := range entries {
		if child := dir(d.file(e.Name())); exists(child.file(datadir.NodeIDFile)) {
			return fmt.Errorf("%s is not a data directory, but contains one. Did you mean %s?", d, child)
		}
	}
	return nil
}

// nodeName returns the name of the stopped node. It fails unless the node is new, restored from a backup, or that of
// logd serve.
func (d dir) nodeName() (_ string, err error) {
	lock, err := vfs.OS{}.Lock(d.file("lock"))
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	// The node repairs or reports files that cannot be read. Raft elects no member of a larger cluster by itself,
	// so the records are safe even then.
	stored, _ := offline.ReadIdentity(vfs.OS{}, d.file(datadir.Subdir))
	last, _ := datadir.ReadAddrs(vfs.OS{}, d.file(datadir.AddrsFile))
	ranAsAgent := last.Gossip != ""
	switch {
	case len(stored.Servers) > 1, ranAsAgent && len(stored.Servers) == 1 && stored.Servers[0] != last.ID:
		return "", fmt.Errorf("%s belongs to a cluster with the nodes %s: start it with logd agent", d, strings.Join(stored.Servers, ", "))
	case ranAsAgent && !exists(d.generated("")): // serving it would bypass its acl
		return "", fmt.Errorf("%s belongs to the node %s: start it with logd agent, or choose another directory. "+
			"To copy its records, use logd inspect export and logd inspect import", d, last.ID)
	case len(stored.Servers) == 1:
		return identity.NameOf(stored.Servers[0]), nil
	case last.ID != "":
		return identity.NameOf(last.ID), nil
	}
	return "node1", nil
}

// NodeName returns the name that the certificate of a stopped server's node must have in a cluster.
func NodeName(dataDir string) (string, error) {
	d := dir(dataDir)
	if err := d.checkUsed(); err != nil {
		return "", err
	}
	name, err := d.nodeName()
	return name, d.explain(err)
}

// checkUsed fails unless a server has run in the directory.
func (d dir) checkUsed() error {
	_, err := os.Stat(d.generated(""))
	if errors.Is(err, fs.ErrNotExist) {
		return errors.Join(fmt.Errorf("logd serve has not run in %s", d), d.checkNotParent())
	}
	return d.explain(err)
}

// writeIfChanged leaves a correct file alone, so that a restart works on a full disk.
func writeIfChanged(path, text string) error {
	if old, err := files.Read(path, files.MaxText); err == nil && string(old) == text {
		return nil
	}
	return vfs.WriteFileAtomic(vfs.OS{}, path, []byte(text))
}
