package membership

import (
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Every sidecar holds the gossip key, so that key must not suffice to change the keyring. A node calls each member by mutual TLS
// instead, at the member's gossip port:
//
//	node                                member
//	  ── TCP, keyCallMark ─────────────►
//	  ◄──────────── TLS handshake ──────     the member is the client
//	  ── keyRequest, as JSON ──────────►
//	  ◄─────────── keyResponse, as JSON ─
//
// The node dials, but is the TLS server. So each side checks the other as on the RPC port, including revocations, and a
// sidecar needs no certificate that is valid for servers. The protocol's own name keeps a third party from connecting a member
// to another port of a node. TLS keeps it from repeating a request.

const (
	// keyCallMark is a first byte that no stream of memberlist has.
	keyCallMark = 0xCB
	alpnKeys    = "logd-keys/1"
	// keyCallTimeout limits a call after its dial, on both sides.
	keyCallTimeout = 5 * time.Second
)

// keyResponse has either the ids of a member's keys, with the one that encrypts first, or an error.
type keyResponse struct {
	IDs   []string `json:"ids,omitempty"`
	Error string   `json:"error,omitempty"`
}

// callKeys sends a request to a member, and returns the ids of its keys.
func (g *Gossip) callKeys(m *serf.Member, req keyRequest) ([]string, error) {
	if m.Tags[tagKeyCalls] == "" {
		// Such a member knows only Serf's key queries, which every holder of the present key can read.
		return nil, protocol.TooOld("this member")
	}
	if g.tls == nil {
		return nil, errors.New("this member has no certificate")
	}
	raw, err := g.transport.DialTimeout(gossipAddr(m), keyCallTimeout)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	_ = raw.SetDeadline(time.Now().Add(keyCallTimeout)) // it fails only on a closed connection
	if _, err := raw.Write([]byte{keyCallMark}); err != nil {
		return nil, err
	}
	conn := tls.Server(raw, g.tls.Server([]string{alpnKeys}, tlsconf.RoleStorage, tlsconf.RoleProxy))
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return nil, err
	}
	var resp keyResponse
	if err := json.NewDecoder(io.LimitReader(conn, maxKeyCallBytes)).Decode(&resp); err != nil {
		return nil, err
	}
	return resp.result()
}

// maxKeyCallBytes limits a request and a response.
const maxKeyCallBytes = 4 << 10

// result checks a response, since a sidecar may have written it, and an operator's terminal shows it.
func (r keyResponse) result() ([]string, error) {
	if r.Error != "" {
		return nil, fmt.Errorf("refused with %.200q", r.Error)
	}
	isMalformed := func(id string) bool {
		_, err := hex.DecodeString(id)
		return err != nil || len(id) != len(KeyID(nil))
	}
	if len(r.IDs) == 0 || slices.ContainsFunc(r.IDs, isMalformed) {
		return nil, errors.New("the response is no list of key ids")
	}
	return r.IDs, nil
}

// serveKeyCall responds to a connection whose keyCallMark has been read.
func (g *Gossip) serveKeyCall(raw net.Conn) error {
	if g.tls == nil || g.ring == nil {
		return errors.New("this member has no certificate or no gossip key")
	}
	conn := tls.Client(raw, g.tls.Client(alpnKeys, tlsconf.RoleStorage, ""))
	var req keyRequest
	if err := json.NewDecoder(io.LimitReader(conn, maxKeyCallBytes)).Decode(&req); err != nil {
		return err
	}
	node, err := g.tls.PeerName(conn.ConnectionState())
	if err != nil {
		return err
	}
	ids, err := g.applyToOwnKeys(req)
	resp := keyResponse{IDs: ids}
	switch {
	case err != nil:
		resp.Error = err.Error()
	case req.Action != actionList:
		g.log.Info("gossip key: "+string(req.Action), "key", req.ID, "node", node)
	}
	return json.NewEncoder(conn).Encode(resp)
}
