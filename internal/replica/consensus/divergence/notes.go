package divergence

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// keptNotes is the number of recent announcements for which a node remembers its digest.
const keptNotes = 64

// Note is the state machine's digest just after it applied an announcement.
type Note struct{ Index, Digest uint64 }

// Notes is a ring of the newest notes. It also tracks whether an announcement is due. Notes are not part of
// the machine: a node that starts or installs a checkpoint has no earlier notes.
type Notes struct {
	ring               [keptNotes]Note
	n                  uint64 // how many notes were added so far
	hasNewEntries      bool   // an entry was applied after the newest note
	hasUnannouncedNote bool   // an entry was applied before the newest note, whose digest is not announced yet

	wanted int // announcements that a node in doubt waits for
}

// Newest returns the last note, or a zero one.
func (s *Notes) Newest() Note {
	if s.n == 0 {
		return Note{}
	}
	return s.ring[(s.n-1)%keptNotes]
}

// Find returns the digest at an entry, if there is a note of it.
func (s *Notes) Find(index uint64) (digest uint64, ok bool) {
	for i := range min(s.n, keptNotes) {
		if n := s.ring[(s.n-1-i)%keptNotes]; n.Index == index {
			return n.Digest, true
		}
	}
	return 0, false
}

// add notes the state at an announcement.
func (s *Notes) add(n Note) {
	s.ring[s.n%keptNotes] = n
	s.n++
	s.hasUnannouncedNote = s.hasNewEntries
	s.hasNewEntries = false
	s.wanted = max(s.wanted-1, 0)
}

// IsDue reports whether the leader should announce: entries were applied after the newest note, or the entries
// before it have not been compared. On an idle log the leader announces twice and then stops, unless a node
// is in doubt.
func (s *Notes) IsDue() bool { return s.hasNewEntries || s.hasUnannouncedNote || s.wanted > 0 }

// Applied notes that an entry other than an announcement was applied.
func (s *Notes) Applied() { s.hasNewEntries = true }

// Want makes two announcements due: one that notes the state, and one that compares it.
func (s *Notes) Want() { s.wanted = 2 }

// Comparison is an announced state beside this node's own at the same entry.
type Comparison struct {
	index          uint64
	announced, own uint64
	by             string
	known          bool // this node remembers its own digest
}

// OnAnnouncement handles an applied announcement, and stores the note of this node's state at its entry. If the announcement
// carries the leader's digest at an earlier entry, OnAnnouncement appends a Comparison for that entry to the slice. It returns
// the slice.
func (s *Notes) OnAnnouncement(comparisons []Comparison, at Note, a *entry.Announcement) []Comparison {
	if a.Index > 0 {
		own, known := s.Find(a.Index)
		known = known && machine.IsComparable(a.Digest)
		comparisons = append(comparisons, Comparison{index: a.Index, announced: a.Digest, own: own, by: a.By, known: known})
	}
	s.add(at)
	return comparisons
}
