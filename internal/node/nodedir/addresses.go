package nodedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/vfs"
)

func (d *Dir) lastAddrs() (datadir.Addrs, error) {
	return datadir.ReadAddrs(d.FS, d.file(datadir.AddrsFile))
}

// SaveAddrs stores the addresses that the node has bound, for WithOldPort. It also marks the node as one that has a log.
func (d *Dir) SaveAddrs(current datadir.Addrs) error {
	if old, err := d.lastAddrs(); err == nil && old == current {
		return nil // write nothing, so that a restart works on a full disk
	}
	return writeJSON(d.FS, d.file(datadir.AddrsFile), current)
}

// WithOldPort returns addr with the port that it had before this restart, if its port is 0.
func (d *Dir) WithOldPort(addr string, pick func(datadir.Addrs) string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port != "0" {
		return addr, err
	}
	var corrupt *datadir.UnreadableError
	old, err := d.lastAddrs()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return addr, nil
	case errors.As(err, &corrupt):
		d.logger.Warn("the file with this node's old port is corrupt; the system chooses another port", "address", addr, "err", err)
		return addr, nil
	case err != nil:
		return "", err
	}
	_, port, err = net.SplitHostPort(pick(old))
	if err != nil {
		return addr, nil //nolint:nilerr // the file has no old address for this listener
	}
	return net.JoinHostPort(host, port), nil
}

// AddressBook stores the address of each node on disk. After a restart, Raft needs the addresses of its peers before
// gossip has found them.
type AddressBook struct {
	Own func() (string, error) // returns the address that this node advertises

	self string
	fs   vfs.FS
	name string

	mu    sync.Mutex
	m     map[string]string // node id → host:port; guarded by mu
	dirty bool              // m has changed since it was written; guarded by mu
}

// OpenAddressBook reads the saved addresses.
func (d *Dir) OpenAddressBook(own func() (string, error)) (*AddressBook, error) {
	b := &AddressBook{Own: own, self: d.ID, fs: d.FS, name: d.file(datadir.PeersFile), m: make(map[string]string)}
	var corrupt *datadir.UnreadableError
	saved, err := datadir.ReadPeers(b.fs, b.name)
	switch {
	case err == nil, errors.Is(err, fs.ErrNotExist):
	case errors.As(err, &corrupt):
		// This costs only time: gossip announces the addresses again.
		d.logger.Warn("the saved addresses of the other nodes are corrupt; gossip will find them again", "err", err)
		b.dirty = true
	default:
		return nil, err
	}
	maps.Copy(b.m, saved)
	return b, nil
}

// Address returns the host:port of a node's RPC listener, or "" if it is unknown.
func (b *AddressBook) Address(id string) string {
	if id != b.self {
		return b.Saved(id)
	}
	addr, _ := b.Own() // empty after an error
	return addr
}

// Saved returns a node's address as gossip last announced it. Until the first Learn, that was before this start.
func (b *AddressBook) Saved(id string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.m[id]
}

// IDs returns the sorted ids of the nodes with an address.
func (b *AddressBook) IDs() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.m))
}

// Learn takes the addresses of storage nodes from gossip and saves them. If it cannot write the
// file, the addresses are still used, and the next call writes them.
func (b *AddressBook) Learn(members []membership.Member) error {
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
