// Package manifest is the replicated list of a cluster's packs, and the rules by which entries change it. It does no I/O.
// The invariants S1 to S8 are in packer's DESIGN.md.
package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Number orders all files that a cluster has ever written.
type Number struct {
	Term    uint64 // of the leader that wrote the file
	Counter uint64
}

// Compare orders numbers as cmp.Compare does.
func (n Number) Compare(o Number) int {
	if n.Term != o.Term {
		return cmp.Compare(n.Term, o.Term)
	}
	return cmp.Compare(n.Counter, o.Counter)
}

// Fields is the stored form of a number.
func (n *Number) Fields(c *row.Codec) {
	row.Int(c, 1, &n.Term)
	row.Int(c, 2, &n.Counter)
}

// File is a pack, or the index or the key file of a run. Its bytes are the same on all nodes.
type File struct {
	Number
	Hash    string // SHA-256, in binary
	Size    int64
	IsIndex bool
	IsKeys  bool
	Topic   uint64 // the only topic in this pack; 0: it is shared
	Planned uint64 // the file holds nothing that the entries up to this index have deleted
}

// Fields is the stored form of a file's description.
func (f *File) Fields(c *row.Codec) {
	f.Number.Fields(c)
	c.String(3, &f.Hash)
	row.Int(c, 4, &f.Size)
	c.Bool(5, &f.IsIndex)
	row.Int(c, 6, &f.Topic)
	row.Int(c, 7, &f.Planned)
	c.Bool(8, &f.IsKeys)
}

// MaxPacks is the most packs in a run.
const MaxPacks = 4096

// Run holds the retained records at the positions [From, To).
type Run struct {
	From, To record.Position
	Index    File
	Packs    []File
	Keys     File // covers the topics that had keys at Index.Planned; zero: they have no such record here
}

// Fields is the stored form of a run.
func (r *Run) Fields(c *row.Codec) {
	row.Int(c, 1, &r.From)
	row.Int(c, 2, &r.To)
	row.Message(c, 3, &r.Index, (*File).Fields)
	row.List(c, 4, &r.Packs, MaxPacks, (*File).Fields)
	row.Message(c, 5, &r.Keys, (*File).Fields)
}

// Runs are in the order of their positions. Records between them are deleted.
type Runs []Run

// Files yields the indexes and key files, and then the packs.
func (runs Runs) Files(yield func(File) bool) {
	for i := range runs {
		if !yield(runs[i].Index) || runs[i].Keys.IsKeys && !yield(runs[i].Keys) {
			return
		}
	}
	for i := range runs {
		for _, f := range runs[i].Packs {
			if !yield(f) {
				return
			}
		}
	}
}

// Names reports whether f is one of the files.
func (runs Runs) Names(f File) bool {
	return slices.ContainsFunc(runs, func(r Run) bool { return f == r.Index || f == r.Keys || slices.Contains(r.Packs, f) })
}

// Size returns the total size of the files.
func (runs Runs) Size() (bytes int64) {
	for f := range runs.Files {
		bytes += f.Size
	}
	return bytes
}

// Between returns the runs that overlap the positions [from, to).
func (runs Runs) Between(from, to record.Position) Runs {
	runs = runs[sort.Search(len(runs), func(i int) bool { return runs[i].To > from }):]
	return runs[:sort.Search(len(runs), func(i int) bool { return runs[i].From >= to })]
}

// Manifest is a value whose slices are immutable, so a copy is a snapshot. It is zero before format 3.
type Manifest struct {
	Head
	Runs     Runs
	Erasures Erasures
	Aborted  Aborted
}

// Head is the part of a manifest that has a fixed size.
type Head struct {
	Packed record.Position // the retained records below it are in the runs
	Last   Number          // a file up to this number is obsolete unless a run names it (S4)

	// A purge removes deleted records from all files. The entry at index Requested has asked for the newest, when the log ended
	// at RequestedAt. Urgent is the index of the newest request that came from an erasure, not from the deletion of a topic.
	Requested, Urgent uint64
	RequestedAt       record.Position
	// Purged is the newest request that the runs satisfy. Each node then removes the entries up to that index.
	Purged uint64

	Bucket Bucket
}

// Fields is the stored form of a head.
func (h *Head) Fields(c *row.Codec) {
	row.Int(c, 1, &h.Packed)
	row.Message(c, 2, &h.Last, (*Number).Fields)
	row.Int(c, 3, &h.Requested)
	row.Int(c, 4, &h.Urgent)
	row.Int(c, 5, &h.RequestedAt)
	row.Int(c, 6, &h.Purged)
	row.Message(c, 7, &h.Bucket, (*Bucket).Fields)
}

// Swap replaces neighbouring runs, or adds one at the end. With neither, it only makes leftover files obsolete.
type Swap struct {
	From, To  record.Position // a flush moves the packed position so; otherwise both are 0
	Inputs    []Number        // the indexes of the runs to replace
	Output    Runs            // at most one
	Last      Number
	Purged    uint64
	Compacted []Compacted // with at most one input
}

// MaxInputs is the most runs that a Swap replaces.
const MaxInputs = 64

// Fields is the stored form of a swap.
func (s *Swap) Fields(c *row.Codec) {
	row.Int(c, 1, &s.From)
	row.Int(c, 2, &s.To)
	row.List(c, 3, &s.Inputs, MaxInputs, (*Number).Fields)
	row.List(c, 4, &s.Output, 1, (*Run).Fields)
	row.Message(c, 5, &s.Last, (*Number).Fields)
	row.Int(c, 6, &s.Purged)
	row.List(c, 7, &s.Compacted, MaxCompacted, (*Compacted).fields)
}

// IsFlush reports whether s takes records from the log.
func (s *Swap) IsFlush() bool { return s.To > 0 }

func (s *Swap) String() string {
	switch {
	case s.IsFlush():
		return fmt.Sprintf("pack positions %d to %d into %d bytes", s.From, s.To, s.Output.Size())
	case s.Compacted != nil:
		return fmt.Sprintf("compact %d topics: replace %d runs by %d bytes", len(s.Compacted), len(s.Inputs), s.Output.Size())
	case s.Inputs != nil:
		return fmt.Sprintf("replace %d runs by %d bytes", len(s.Inputs), s.Output.Size())
	}
	return fmt.Sprintf("last file %d-%d, purged up to entry %d", s.Last.Term, s.Last.Counter, s.Purged)
}

// Inputs returns the runs that s replaces and their index in m.Runs. ok is false unless s fits m (S4).
func (m *Manifest) Inputs(s *Swap) (inputs Runs, at int, ok bool) {
	from, to := s.From, s.To
	at = len(m.Runs)
	continuesPacks := s.Inputs == nil && from == m.Packed && from < to
	switch {
	case s.Last.Compare(m.Last) <= 0:
		// The swap's files count as obsolete already, so nodes may have deleted them.
		return nil, 0, false
	case s.IsFlush() && !continuesPacks:
		// After a gap, the log would drop records that no pack has.
		return nil, 0, false
	case s.Purged > m.Requested, s.Compacted != nil && (s.IsFlush() || len(s.Inputs) > 1):
		return nil, 0, false
	case s.Inputs != nil:
		at = slices.IndexFunc(m.Runs, func(r Run) bool { return r.Index.Number == s.Inputs[0] })
		if at < 0 || at+len(s.Inputs) > len(m.Runs) {
			return nil, 0, false
		}
		inputs = m.Runs[at:][:len(s.Inputs)]
		from = inputs[0].From
		to = inputs[len(inputs)-1].To
	}
	ok = slices.EqualFunc(inputs, s.Inputs, func(r Run, n Number) bool { return r.Index.Number == n })
	// The output covers exactly the positions that it replaces. Records between runs count as deleted.
	for i := range s.Output {
		coversInputs := from < to && s.Output[i].From == from && s.Output[i].To == to
		ok = ok && coversInputs
	}
	// A file that is neither new nor in an input may be obsolete, and deleted on some nodes.
	for f := range s.Output.Files {
		isNew := f.Term == s.Last.Term && f.Compare(m.Last) > 0 && f.Compare(s.Last) <= 0
		ok = ok && (isNew || slices.ContainsFunc(inputs, func(r Run) bool { return f == r.Keys || slices.Contains(r.Packs, f) }))
	}
	return inputs, at, ok
}

// Apply carries out a swap from an entry of that term, in a log that ends at next. It returns false, and changes nothing,
// unless the swap fits.
func (m *Manifest) Apply(s *Swap, term uint64, next record.Position) bool {
	inputs, at, ok := m.Inputs(s)
	if !ok || s.Last.Term != term || s.To > next {
		return false
	}
	// Snapshots share the old slice, so it is replaced and not changed.
	m.Runs = slices.Concat(m.Runs[:at], s.Output, m.Runs[at+len(inputs):])
	m.Packed = max(m.Packed, s.To)
	m.Last = s.Last
	if s.Purged > m.Purged {
		m.Purged = s.Purged
		// Later erasures stay, since the files may still hold their records.
		m.Erasures = slices.DeleteFunc(slices.Clone(m.Erasures), func(e Erasure) bool { return e.Index <= s.Purged })
	}
	return true
}
