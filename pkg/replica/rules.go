package replica

import "github.com/logd-io/logd/pkg/replica/raftnet"

// switches hold everything by which a test changes a replica.
type switches struct {
	rules rules
	probe *probe // nil in production
}

// rules protect a node from faults of the library and from damage. Tests switch one off to show why it is
// needed. Everything else uses allRules.
type rules struct {
	net       raftnet.Rules
	reserve   bool // a node almost out of disk takes no records
	prove     bool // a peer's entries replace this node's only when they are proved
	candidacy bool // a damaged node delays its own candidacy
	forget    bool // a configuration that was refused for a full disk ends that run of Raft (I24)
	recalls   bool // a node that lost what it had acknowledged elects no leader without it (I27)
	push      bool // a leader sends entries while it stores them, and a commit when it happens (I28)
	offered   bool // a leader reports entries that it is still storing as part of its log (I28)
	fresh     bool // only answers to requests that started after a read confirm the leader (I16)
	clocks    bool // retention by age pauses unless the clocks of a majority agree (I18)
}

var allRules = rules{
	net: raftnet.AllRules, reserve: true, prove: true, candidacy: true, forget: true, recalls: true, push: true, offered: true,
	fresh: true, clocks: true,
}
