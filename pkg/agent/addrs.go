package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// Addrs holds the addresses that a node has bound, as host:port. The node writes them to
// addrs.json in its data directory. After a restart, it binds the same ports again if its
// configuration leaves them to the system.
type Addrs struct {
	RPC    string `json:"rpc"`
	Gossip string `json:"gossip"`
	Admin  string `json:"admin"`
}

// Files in the data directory.
const (
	addrsFile = datadir.AddrsFile
	peersFile = datadir.PeersFile // see addressBook
)

func (a *Agent) writeAddrs() error {
	current := datadir.Addrs{ID: a.id, RPC: a.addrs.RPC, Gossip: a.addrs.Gossip, Admin: a.addrs.Admin}
	name := filepath.Join(a.cfg.DataDir, addrsFile)
	if old, err := datadir.ReadAddrs(a.deps.FS, name); err == nil && old == current {
		return nil // write nothing, so that a restart works on a full disk
	}
	return writeJSON(a.deps.FS, name, current)
}

// withOldPort returns addr with the port that it had before this restart, if its port is 0.
func (a *Agent) withOldPort(addr string, pick func(Addrs) string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port != "0" {
		return addr, err
	}
	var damaged *datadir.UnreadableError
	old, err := datadir.ReadAddrs(a.deps.FS, filepath.Join(a.cfg.DataDir, addrsFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return addr, nil
	case errors.As(err, &damaged):
		a.logger.Warn("the file with this node's old port is damaged; the system chooses another port", "address", addr, "err", err)
		return addr, nil
	case err != nil:
		return "", err
	}
	if _, port, err = net.SplitHostPort(pick(Addrs{RPC: old.RPC, Gossip: old.Gossip, Admin: old.Admin})); err != nil {
		return addr, nil //nolint:nilerr // the file has no old address for this listener
	}
	return net.JoinHostPort(host, port), nil
}

func (a *Agent) openListener() error {
	addr, err := a.withOldPort(a.cfg.RPCAddr(), func(old Addrs) string { return old.RPC })
	if err != nil {
		return err
	}
	a.listener, err = a.deps.Listen("tcp", addr)
	if err != nil {
		return explainPort("ports.rpc", fmt.Errorf("RPC listener: %w", err))
	}
	a.closers.push(closeOnce(a.listener))
	a.addrs.RPC = a.listener.Addr().String()
	return nil
}

// explainPort adds the setting to change if err means that another process uses the port. It
// compares texts, since some errors lose the error number.
func explainPort(setting string, err error) error {
	if strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) {
		return fmt.Errorf("%s: %w", setting, err)
	}
	return err
}

// closeOnce returns a closer for the listener. The closer reports no error if the server has closed the listener
// already.
func closeOnce(l net.Listener) closerFunc {
	return func() error {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	}
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// advertised returns the host:port at which others reach a listener of this node.
func (a *Agent) advertised(bound string) (string, error) {
	_, port, err := net.SplitHostPort(bound)
	if err != nil {
		return "", err
	}
	host, err := a.cfg.AdvertiseHost()
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(host, port), nil
}

// address returns the host:port of a node's RPC listener, or "" if it is unknown.
func (a *Agent) address(id string) string {
	if id == a.id {
		addr, err := a.advertised(a.addrs.RPC)
		if err != nil {
			return ""
		}
		return addr
	}
	return a.book.address(id)
}

// dialRaft opens a connection for Raft to a node, and verifies the peer's name.
func (a *Agent) dialRaft(ctx context.Context, id string) (net.Conn, error) {
	return a.dial(ctx, id, tlsconf.ALPNRaft)
}

func (a *Agent) dial(ctx context.Context, id, alpn string) (net.Conn, error) {
	addr := a.address(id)
	if addr == "" {
		return nil, errors.New("gossip has never announced an address for this peer")
	}
	raw, err := a.names.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return a.handshake(ctx, raw, alpn, identity.NameOf(id))
}

// addressBook stores the address of each node on disk. After a restart, Raft needs the addresses of its peers before
// gossip has found them.
type addressBook struct {
	fs   vfs.FS
	name string

	mu    sync.Mutex
	m     map[string]string // node id → host:port; guarded by mu
	dirty bool              // m has changed since it was written; guarded by mu
}

func openAddressBook(files vfs.FS, name string, logger hclog.Logger) (*addressBook, error) {
	b := &addressBook{fs: files, name: name, m: make(map[string]string)}
	var damaged *datadir.UnreadableError
	saved, err := datadir.ReadPeers(files, name)
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist):
	case errors.As(err, &damaged):
		// This costs only time: gossip announces the addresses again.
		logger.Warn("the saved addresses of the other nodes are damaged; gossip will find them again", "err", err)
		b.dirty = true
	default:
		return nil, err
	}
	maps.Copy(b.m, saved)
	return b, nil
}

func (b *addressBook) address(id string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.m[id]
}

// ids returns the sorted ids of the nodes with an address.
func (b *addressBook) ids() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.m))
}

// others returns all ids with an address, except self.
func (b *addressBook) others(self string) []string {
	return slices.DeleteFunc(b.ids(), func(id string) bool { return id == self })
}

// learn takes the addresses of storage nodes from gossip and saves them. If it cannot write the
// file, the addresses are still used, and the next call writes them.
func (b *addressBook) learn(members []membership.Member) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range members {
		if m.Role == membership.RoleStorage && m.RPCAddr != "" && b.m[m.ID] != m.RPCAddr {
			b.m[m.ID] = m.RPCAddr
			b.dirty = true
		}
	}
	if !b.dirty {
		return nil
	}
	if err := writeJSON(b.fs, b.name, b.m); err != nil {
		return err
	}
	b.dirty = false
	return nil
}

// writeJSON atomically replaces the file with the indented JSON of value.
func writeJSON(files vfs.FS, name string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(files, name, append(text, '\n')); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
