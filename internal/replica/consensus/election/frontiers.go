package election

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/pkg/vfs"
)

// Frontiers holds, for each node, the newest entry that the node has acknowledged to a leader: its frontier. A
// leader learns the frontiers from responses to its AppendEntries and sends all of them along with its
// heartbeats, so that every node has them, in memory and in a file (file.go). A node whose data directory
// is older than its last run learns its own frontier from the others: see Votes.
//
// A frontier only rises, unless its entry is lost (see lower) or a leader has replaced it (see replace). Of two
// entries the newer one has the higher term or, in the same term, the higher index, as in Raft's rule for
// votes.
type Frontiers struct {
	self            string // this node
	file            *file
	logger          hclog.Logger
	mu              sync.Mutex
	frontiers       map[string]raftstore.EntryID // by node id; guarded by mu
	encoded         []byte                       // frontiers as heartbeats carry them, nil after a change; guarded by mu
	lastMerged      []byte                       // the last input of Merge; guarded by mu
	newestSurviving raftstore.EntryID            // see lower; guarded by mu
	lostTerm        uint64                       // see lower; guarded by mu
	replacedTerm    uint64                       // see replace; guarded by mu
	changed         chan struct{}                // capacity 1: a frontier has risen since the file was written
}

// maxNodes bounds the number of frontiers, which include those of the cluster's former nodes.
const maxNodes = 64

func newFrontiers(self string) *Frontiers {
	return &Frontiers{self: self, frontiers: make(map[string]raftstore.EntryID), changed: make(chan struct{}, 1)}
}

// Open reads the frontiers that node self last stored in dir. If they are unreadable, it starts without them:
// the other nodes know them.
func Open(fsys vfs.FS, dir, self string, logger hclog.Logger) *Frontiers {
	frontiers, seq, err := readFile(fsys, dir)
	if err != nil {
		logger.Warn("this node cannot read its file of acknowledged entries; it starts without the file, because the other nodes have the same information", "err", err)
	}
	a := newFrontiers(self)
	a.file = newFile(fsys, dir, seq)
	a.logger = logger
	for id, m := range frontiers {
		a.Raise(id, m) // makes Persist write them again, since a killed process may not have synced them
	}
	a.replacedTerm = frontiers[replacedTermKey].Term // set last, so that Raise accepts the file's frontiers
	return a
}

// IsOlder reports whether the first entry is older than the second: it has a lower term, or the same term and a lower
// index. A candidate whose log ends at the first entry then lacks the second.
func IsOlder(a, b raftstore.EntryID) bool {
	return a.Term < b.Term || a.Term == b.Term && a.Index < b.Index
}

// Of returns the frontier of a node, the zero EntryID if none is known.
func (a *Frontiers) Of(id string) raftstore.EntryID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.frontiers[id]
}

// Raise lifts the frontier of a node to m, if m is newer.
func (a *Frontiers) Raise(id string, m raftstore.EntryID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.raiseLocked(id, m)
}

func (a *Frontiers) raiseLocked(id string, m raftstore.EntryID) {
	old, ok := a.frontiers[id]
	// Peers still report lost and replaced entries. Taking one back would make elections wait for it again.
	isLost := m.Term <= a.lostTerm && IsOlder(a.newestSurviving, m)
	isReplaced := id == a.self && m.Term < a.replacedTerm
	if isLost || isReplaced {
		return
	}
	if !IsOlder(old, m) || id == replacedTermKey {
		return
	}
	if !ok && len(a.frontiers) >= maxNodes {
		delete(a.frontiers, a.oldest()) // the oldest frontier belongs to a node that left the cluster long ago
	}
	a.frontiers[id] = m
	a.encoded = nil
	wait.Wake(a.changed)
}

// All returns a copy of the frontiers.
func (a *Frontiers) All() map[string]raftstore.EntryID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.frontiers)
}

// replace notes that the leader of the given term truncates this node's log after lastKept, to put its own entries
// there. The removed entries of earlier terms are not on a majority of nodes, so it no longer counts that this node
// acknowledged them. That matters if the node loses this leader before it has an entry as new as the removed ones.
func (a *Frontiers) replace(term uint64, lastKept raftstore.EntryID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.replacedTerm = max(a.replacedTerm, term)
	if IsOlder(lastKept, a.frontiers[a.self]) {
		a.frontiers[a.self] = lastKept
		a.encoded = nil
	}
}

// lastReplacedTerm returns the newest term that was passed to replace.
func (a *Frontiers) lastReplacedTerm() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.replacedTerm
}

// correct lowers another node's frontier to the last entry of that node's log, if a leader has replaced entries there
// in a term later than the frontier's. The replacedTerm argument is that leader's term.
func (a *Frontiers) correct(id string, last raftstore.EntryID, replacedTerm uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.frontiers[id]; m.Term < replacedTerm && IsOlder(last, m) {
		a.frontiers[id] = last
		a.encoded = nil
		wait.Wake(a.changed)
	}
}

// lower gives up lost entries. The frontiers argument is an earlier result of All, and newestSurviving is the newest
// entry that any voter has. Each frontier that is newer than that entry, and has not changed since the call of All, is
// set to that entry. lower returns the newest of the frontiers that it replaced, or the zero EntryID.
//
// A peer may still report a lost entry. So from then on, Raise ignores entries that are newer than a.newestSurviving,
// unless their term is above a.lostTerm, the highest term of a lost frontier.
func (a *Frontiers) lower(frontiers map[string]raftstore.EntryID, newestSurviving raftstore.EntryID) (newest raftstore.EntryID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, m := range frontiers {
		// A frontier that has risen since the voters were asked may name an entry that they have got meanwhile.
		if !IsOlder(newestSurviving, m) || a.frontiers[id] != m {
			continue
		}
		a.frontiers[id] = newestSurviving
		if IsOlder(newest, m) {
			newest = m
		}
	}
	if newest.Term > 0 {
		a.newestSurviving = newestSurviving
		a.lostTerm = max(a.lostTerm, newest.Term)
		a.encoded = nil
		wait.Wake(a.changed)
	}
	return newest
}

// oldest returns the node with the lowest frontier. mu is held.
func (a *Frontiers) oldest() (id string) {
	for i, m := range a.frontiers {
		if id == "" || IsOlder(m, a.frontiers[id]) {
			id = i
		}
	}
	return id
}

// The wire form of frontiers: a magic, then for each node
//
//	id length u8 | id | term u64 | index u64
//
// in the order of the ids. It is carried in fields of Raft's messages that hashicorp/raft needs only for peers older
// than its protocol 3: AppendEntriesRequest.Leader, RequestVoteRequest.Candidate, and the address in the header of a
// response. A node whose version has no frontiers ignores them.
const magic = "\x00logdack"

var errMalformed = errors.New("malformed frontiers")

// Wire returns all frontiers in wire form. The caller must not change it.
func (a *Frontiers) Wire() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.encoded == nil {
		a.encoded = encode(a.frontiers)
	}
	return a.encoded
}

// replacedTermKey is a pseudo id in a node's file and responses. Its frontier holds the term of the last leader that
// replaced entries in that node's log.
const replacedTermKey = ""

// encodeForFile returns the frontiers and replacedTerm in wire form.
func (a *Frontiers) encodeForFile() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	frontiers := maps.Clone(a.frontiers)
	frontiers[replacedTermKey] = raftstore.EntryID{Term: a.replacedTerm}
	return encode(frontiers)
}

func encode(frontiers map[string]raftstore.EntryID) []byte {
	b := []byte(magic)
	for _, id := range slices.Sorted(maps.Keys(frontiers)) {
		b = append(append(b, byte(len(id))), id...)
		b = binary.LittleEndian.AppendUint64(b, frontiers[id].Term)
		b = binary.LittleEndian.AppendUint64(b, frontiers[id].Index)
	}
	return b
}

// Merge raises the frontiers to those in b, if b is in wire form.
func (a *Frontiers) Merge(b []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if string(a.lastMerged) == string(b) {
		return // most heartbeats bring nothing new
	}
	frontiers, err := Decode(b)
	if err != nil {
		return // a peer whose version has no frontiers sends its id in this field
	}
	a.lastMerged = slices.Clone(b)
	for id, m := range frontiers {
		a.raiseLocked(id, m)
	}
}

func Decode(b []byte) (map[string]raftstore.EntryID, error) {
	if len(b) < len(magic) || string(b[:len(magic)]) != magic {
		return nil, errMalformed
	}
	frontiers := make(map[string]raftstore.EntryID)
	b = b[len(magic):]
	for len(b) > 0 {
		n := 1 + int(b[0])
		if len(b) < n+16 || len(frontiers) > maxNodes {
			return nil, errMalformed
		}
		frontiers[string(b[1:n])] = raftstore.EntryID{
			Term:  binary.LittleEndian.Uint64(b[n:]),
			Index: binary.LittleEndian.Uint64(b[n+8:]),
		}
		b = b[n+16:]
	}
	return frontiers, nil
}
