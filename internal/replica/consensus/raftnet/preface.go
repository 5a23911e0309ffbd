package raftnet

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/logd-io/logd/internal/replica/state/identity"
)

// A dialer sends this preface first on a Raft connection. There is no response.
//
//	magic 8B | uuid length u8, uuid | from length u8, from | to length u8, to
//
// The acceptor closes the connection unless the uuid is its own cluster's, the "to" field is exactly its own id, and
// the id in the "from" field belongs to the dialer's certificate.
const (
	prefaceMagic = "logdrft1"
	packsMagic   = "logdpak1" // a call of package packer follows, instead of Raft's RPCs
)

// prefaceTimeout bounds sending or receiving the preface.
const prefaceTimeout = 5 * time.Second

var errPreface = errors.New("malformed preface")

type preface struct {
	Cluster, From, To string
	IsForPacks        bool
}

func (p preface) encode() []byte {
	b := []byte(prefaceMagic)
	if p.IsForPacks {
		b = []byte(packsMagic)
	}
	for _, s := range []string{p.Cluster, p.From, p.To} {
		b = append(append(b, byte(len(s))), s...)
	}
	return b
}

// readPreface reads exactly the preface, so that nothing of the first RPC is
// lost.
func readPreface(r io.Reader) (p preface, err error) {
	var magic [len(prefaceMagic)]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return p, fmt.Errorf("read preface: %w", err)
	}
	p.IsForPacks = string(magic[:]) == packsMagic
	if !p.IsForPacks && string(magic[:]) != prefaceMagic {
		return p, errPreface
	}
	for _, s := range []*string{&p.Cluster, &p.From, &p.To} {
		var n [1]byte
		if _, err := io.ReadFull(r, n[:]); err != nil {
			return p, fmt.Errorf("read preface: %w", err)
		}
		b := make([]byte, n[0])
		if _, err := io.ReadFull(r, b); err != nil {
			return p, fmt.Errorf("read preface: %w", err)
		}
		*s = string(b)
	}
	return p, nil
}

// check returns an error if the acceptor must refuse this preface. The arguments are the acceptor's cluster and node
// id, and the name in the dialer's certificate. Membership is not checked: a follower must accept a leader that its
// lagging configuration does not name.
func (p preface) check(cluster, id, certName string) error {
	switch {
	case p.Cluster != cluster:
		return &identity.MismatchError{Bound: cluster, Got: p.Cluster}
	case p.To != id:
		// A wiped node has a new id. Under its former one, it could vote a second time in a term (I11).
		return fmt.Errorf("connection is for node %q, this is %q", p.To, id)
	case p.From == id:
		return fmt.Errorf("connection claims to come from this node itself, %q", id)
	case identity.CheckNode(p.From) != nil || identity.NameOf(p.From) != certName:
		return fmt.Errorf("node id %q does not belong to certificate %q", p.From, certName)
	}
	return nil
}

// sendPreface sends p and leaves the connection without a deadline.
func sendPreface(conn net.Conn, p preface) error {
	if err := conn.SetDeadline(time.Now().Add(prefaceTimeout)); err != nil {
		return fmt.Errorf("send preface: %w", err)
	}
	if _, err := conn.Write(p.encode()); err != nil {
		return fmt.Errorf("send preface: %w", err)
	}
	return conn.SetDeadline(time.Time{})
}
