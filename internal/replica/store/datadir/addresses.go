package datadir

import (
	"encoding/json"
	"fmt"
	"net"
	"strconv"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/pkg/vfs"
)

// The files of addresses have no checksum. A wrong address costs only time: TLS verifies every peer, and gossip
// corrects the address.
const (
	AddrsFile = "addrs.json"
	PeersFile = "peers.json"

	maxJSONBytes = 1 << 20
)

// Addrs is the content of addrs.json. Its id is a copy of the one in node-id.
type Addrs struct {
	ID     string `json:"id"`
	RPC    string `json:"rpc"`
	Gossip string `json:"gossip"`
	Admin  string `json:"admin"`
}

// ReadAddrs reads addrs.json at the path name. The error is an *UnreadableError if the file is malformed.
func ReadAddrs(fsys vfs.FS, name string) (a Addrs, err error) {
	if err := readJSON(fsys, name, &a); err != nil {
		return Addrs{}, err
	}
	for _, addr := range []string{a.RPC, a.Gossip, a.Admin} {
		if addr != "" && !isAddress(addr) {
			return Addrs{}, &UnreadableError{Path: name, Reason: fmt.Sprintf("%.80q is not host:port", addr)}
		}
	}
	return a, nil
}

// ReadPeers reads peers.json at the path name, and returns each node's host:port by id. The error is an
// *UnreadableError if the file is malformed. The entries that are well-formed are still returned.
func ReadPeers(fsys vfs.FS, name string) (peers map[string]string, err error) {
	if err := readJSON(fsys, name, &peers); err != nil {
		return nil, err
	}
	for id, addr := range peers {
		if identity.CheckNode(id) != nil || !isAddress(addr) {
			delete(peers, id)
			err = &UnreadableError{Path: name, Reason: fmt.Sprintf("%.80q: %.80q is not a node id with its host:port", id, addr)}
		}
	}
	return peers, err
}

func isAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil
}

func readJSON(fsys vfs.FS, name string, into any) error {
	info, err := fsys.Stat(name)
	if err != nil {
		return err
	}
	if info.Size > maxJSONBytes {
		return &UnreadableError{Path: name, Reason: fmt.Sprintf("%d bytes exceed the limit of %d", info.Size, maxJSONBytes)}
	}
	text, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	text, err = files.UTF8(text)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return &UnreadableError{Path: name, Reason: err.Error()}
	}
	return nil
}
