package raftstore

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// Peer is a node in a configuration of the cluster.
type Peer struct {
	ID    string
	Voter bool
}

// PeersOf returns the nodes of c, sorted by ID.
func PeersOf(c raft.Configuration) (peers []Peer) {
	for _, s := range c.Servers {
		peers = append(peers, Peer{ID: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return peers
}
