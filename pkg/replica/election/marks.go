package election

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/internal/wait"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/vfs"
)

// Marks holds, for each node, the newest entry that the node has acknowledged to a leader: its mark. A
// leader learns the marks from answers to its AppendEntries and sends all of them along with its
// heartbeats, so that every node has them, in memory and in a file (file.go). A node whose data directory
// is older than its last run learns its own mark from the others: see Votes.
//
// A mark only rises, unless its entry is lost (see lower) or a leader has replaced it (see replace). Of two
// entries the newer one has the higher term or, in the same term, the higher index, as in Raft's rule for
// votes.
type Marks struct {
	self    string // this node
	file    *file
	logger  hclog.Logger
	mu      sync.Mutex
	marks   map[string]raftstore.Mark // by node id; guarded by mu
	encoded []byte                    // marks as heartbeats carry them, nil after a change; guarded by mu
	merged  []byte                    // the last input of Merge; guarded by mu
	end     raftstore.Mark            // see lower; guarded by mu
	lost    uint64                    // likewise
	renewed uint64                    // see replace; guarded by mu
	changed chan struct{}             // capacity 1: a mark has risen since the file was written
}

// maxNodes bounds the marks: those of a cluster, and of nodes that it had before.
const maxNodes = 64

func newMarks(self string) *Marks {
	return &Marks{self: self, marks: make(map[string]raftstore.Mark), changed: make(chan struct{}, 1)}
}

// Open reads the marks that node self last stored in dir. If they are unreadable, it starts without them:
// the other nodes know them.
func Open(fsys vfs.FS, dir, self string, logger hclog.Logger) *Marks {
	marks, seq, err := readFile(fsys, dir)
	if err != nil {
		logger.Warn("this node cannot read its file of acknowledged entries; it starts without the file, because the other nodes have the same information", "err", err)
	}
	a := newMarks(self)
	a.file, a.logger = newFile(fsys, dir, seq), logger
	for id, m := range marks {
		a.Raise(id, m)
	}
	a.renewed = marks[renewedKey].Term // set last, so that Raise accepts the file's marks
	select {
	case <-a.changed: // the file has them
	default:
	}
	return a
}

// IsOlder reports whether a candidate whose newest entry is a lacks entry b.
func IsOlder(a, b raftstore.Mark) bool {
	return a.Term < b.Term || a.Term == b.Term && a.Index < b.Index
}

// Of returns the mark of a node, the zero Mark if none is known.
func (a *Marks) Of(id string) raftstore.Mark {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.marks[id]
}

// Raise lifts the mark of a node to m, if m is newer.
func (a *Marks) Raise(id string, m raftstore.Mark) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.raiseLocked(id, m)
}

func (a *Marks) raiseLocked(id string, m raftstore.Mark) {
	old, ok := a.marks[id]
	if !IsOlder(old, m) || m.Term <= a.lost && IsOlder(a.end, m) || id == a.self && m.Term < a.renewed || id == renewedKey {
		return
	}
	if !ok && len(a.marks) >= maxNodes {
		delete(a.marks, a.oldest()) // of a node that left the cluster long ago
	}
	a.marks[id] = m
	a.encoded = nil
	wait.Wake(a.changed)
}

// All returns a copy of the marks.
func (a *Marks) All() map[string]raftstore.Mark {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.marks)
}

// replace notes that the leader of term truncates this node's log after below, to put its own entries
// there. The removed entries of earlier terms are in no majority's log, so their acknowledgement no longer
// binds this node. That matters if the node loses this leader before it has an entry as new as the removed
// ones.
func (a *Marks) replace(term uint64, below raftstore.Mark) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.renewed = max(a.renewed, term)
	if IsOlder(below, a.marks[a.self]) {
		a.marks[a.self] = below
		a.encoded = nil
	}
}

// renewedIn returns the newest term that was passed to replace.
func (a *Marks) renewedIn() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.renewed
}

// correct lowers another node's mark to last, the newest entry in its log, if a leader of the later term
// renewed has replaced entries there.
func (a *Marks) correct(id string, last raftstore.Mark, renewed uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if m := a.marks[id]; m.Term < renewed && IsOlder(last, m) {
		a.marks[id] = last
		a.encoded = nil
		wait.Wake(a.changed)
	}
}

// lower lowers to end each of marks that is newer than end and is still the current mark. It returns the
// newest such mark, or the zero Mark. From then on, an entry after end of that mark's term or an earlier one
// raises no mark, although a peer may still report it.
func (a *Marks) lower(marks map[string]raftstore.Mark, end raftstore.Mark) (newest raftstore.Mark) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, m := range marks {
		if !IsOlder(end, m) || a.marks[id] != m {
			continue
		}
		a.marks[id] = end
		if IsOlder(newest, m) {
			newest = m
		}
	}
	if newest.Term > 0 {
		a.end, a.lost, a.encoded = end, max(a.lost, newest.Term), nil
		wait.Wake(a.changed)
	}
	return newest
}

// oldest returns the node with the lowest mark. mu is held.
func (a *Marks) oldest() (id string) {
	for i, m := range a.marks {
		if id == "" || IsOlder(m, a.marks[id]) {
			id = i
		}
	}
	return id
}

// The wire form of marks: a magic, then for each node
//
//	id length u8 | id | term u64 | index u64
//
// in the order of the ids. It is carried in fields of Raft's messages that
// hashicorp/raft fills for peers older than its protocol 3 and reads from no other:
// AppendEntriesRequest.Leader, RequestVoteRequest.Candidate, and the address in the
// header of an answer. A node that does not know marks ignores them.
const magic = "\x00logdack"

var errMalformed = errors.New("malformed marks")

// Wire returns all marks in wire form. The caller must not change it.
func (a *Marks) Wire() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.encoded == nil {
		a.encoded = encode(a.marks)
	}
	return a.encoded
}

// renewedKey is a pseudo id in a node's file and answers. Its mark holds the term of the last leader that
// replaced entries in that node's log.
const renewedKey = ""

// stored returns what the file of the marks holds.
func (a *Marks) stored() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	marks := maps.Clone(a.marks)
	marks[renewedKey] = raftstore.Mark{Term: a.renewed}
	return encode(marks)
}

func encode(marks map[string]raftstore.Mark) []byte {
	ids := make([]string, 0, len(marks))
	for id := range marks {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	b := []byte(magic)
	for _, id := range ids {
		b = append(append(b, byte(len(id))), id...)
		b = binary.LittleEndian.AppendUint64(b, marks[id].Term)
		b = binary.LittleEndian.AppendUint64(b, marks[id].Index)
	}
	return b
}

// Merge raises the marks to those in b, if b is in wire form.
func (a *Marks) Merge(b []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if string(a.merged) == string(b) {
		return // most heartbeats bring nothing new
	}
	marks, err := Decode(b)
	if err != nil {
		return // a peer that knows no marks sends its id here
	}
	a.merged = slices.Clone(b)
	for id, m := range marks {
		a.raiseLocked(id, m)
	}
}

func Decode(b []byte) (map[string]raftstore.Mark, error) {
	if len(b) < len(magic) || string(b[:len(magic)]) != magic {
		return nil, errMalformed
	}
	marks := make(map[string]raftstore.Mark)
	for b = b[len(magic):]; len(b) > 0; {
		n := 1 + int(b[0])
		if len(b) < n+16 || len(marks) > maxNodes {
			return nil, errMalformed
		}
		marks[string(b[1:n])] = raftstore.Mark{
			Term:  binary.LittleEndian.Uint64(b[n:]),
			Index: binary.LittleEndian.Uint64(b[n+8:]),
		}
		b = b[n+16:]
	}
	return marks, nil
}
