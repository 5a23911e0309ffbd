package replica

import "github.com/logd-io/logd/internal/planted"

// switches are the hooks that tests use to change the behaviour of a replica.
type switches struct {
	rules rules
	net   planted.Transport
	probe *probe // nil in production
}

// rules protect a node from faults of the library and from damage. Tests switch one off to show why it is
// needed. Everything else uses allRules.
type rules struct {
	reserve           bool // a node almost out of disk takes no records
	candidacy         bool // a damaged node delays its own candidacy
	dropRefusedConfig bool // a configuration that was refused for a full disk ends that run of Raft (I24)
	frontiers         bool // a node that lost acknowledged entries votes for no leader that lacks them (I27)
	push              bool // a leader sends entries while it stores them, and a commit when it happens (I28)
	offered           bool // a leader reports entries that it is still storing as part of its log (I28)
	clocks            bool // retention by age pauses unless the clocks of a majority agree (I18)
}

var allRules = rules{reserve: true, candidacy: true, dropRefusedConfig: true, frontiers: true, push: true, offered: true, clocks: true}
