package pack

import (
	"cmp"
	"iter"
	"math"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxRemovedWords limits the bitmaps of a Removal to about 32 MiB. All nodes must use the same value, since it decides
// where a partial removal ends, and each node computes the removal itself.
var maxRemovedWords = 1 << 20

// Removal is the records that compaction takes out of one run. It depends only on the key files and on the topics of the
// swap, so each node finds the same (S2).
type Removal struct {
	// Topics are those that lose any record. Horizon lies after the last tombstone that goes, or is 0.
	Topics    []manifest.Compacted
	IsPartial bool // the run may have further such records
	// Hiding lists the partitions that must keep an expired tombstone, because another partition still has an older
	// record of its key.
	Hiding  []uint64
	offsets map[uint64]*manifest.OffsetSet
}

// Apply returns rules that also remove these records.
func (r *Removal) Apply(rules manifest.Rules) manifest.Rules {
	return func(topic uint64) manifest.Rule {
		rule := rules(topic)
		rule.Compacted = r.offsets[topic]
		return rule
	}
}

// Siblings are the other partitions of a topic. Nodes may see them at different times. A later state may have more
// partitions and a higher End, but that gives the same Removal.
type Siblings struct {
	Topics []uint64
	End    record.Position // from here on, no two partitions have records with the same key
}

// FindRemoval is FindRemovalIn for runs without aborted records.
func (s *Store) FindRemoval(runs manifest.Runs, at int, topics []manifest.Compacted, siblings func(topic uint64) Siblings, pace func() error) (*Removal, error) {
	return s.FindRemovalIn(&manifest.Manifest{Runs: runs}, at, topics, siblings, pace)
}

// FindRemovalIn returns what compacting these topics removes from m.Runs[at]. No record below a topic's Through is open, so
// each node knows the same aborts there.
func (s *Store) FindRemovalIn(m *manifest.Manifest, at int, topics []manifest.Compacted, siblings func(topic uint64) Siblings, pace func() error) (*Removal, error) {
	runs := m.Runs
	removal := &Removal{offsets: make(map[uint64]*manifest.OffsetSet)}
	c := compactor{s: s, runs: runs, aborted: m.Aborted, at: at, pace: pace, words: maxRemovedWords, readers: make([]KeyReader, len(runs))}
	c.own.Open(s, &runs[at].Keys)
	for _, topic := range topics {
		c.Compacted = topic
		c.removed = new(manifest.OffsetSet)
		if !c.own.hasTopic(c.Topic) {
			continue
		}
		if c.Mode == record.KeysNewest {
			c.removeReplaced()
		} else {
			c.removeDeleted()
		}
		c.siblings = Siblings{}
		if c.Horizon > 0 {
			c.siblings = siblings(c.Topic)
		}
		var isHiding bool
		c.Horizon, isHiding = c.removeTombstones()
		if isHiding {
			removal.Hiding = append(removal.Hiding, c.Topic)
		}
		c.removed.Seal()
		if c.removed.Words() > 0 {
			removal.Topics = append(removal.Topics, c.Compacted)
			removal.offsets[c.Topic] = c.removed
			c.words -= c.removed.Words()
		}
	}
	// A reader that has failed finds nothing. Unchecked, it would let a tombstone go whose key still has records.
	for i := range c.readers {
		c.err = cmp.Or(c.err, c.readers[i].Err)
	}
	removal.IsPartial = c.words == 0
	return removal, cmp.Or(c.err, c.own.Err)
}

// compactor compacts one topic at a time.
type compactor struct {
	manifest.Compacted
	removed  *manifest.OffsetSet
	siblings Siblings

	s       *Store
	runs    manifest.Runs
	aborted manifest.Aborted // key files have their rows until a purge
	at      int
	own     KeyReader   // of runs[at]
	readers []KeyReader // one for each run
	words   int         // what removed may take
	pace    func() error
	steps   int
	err     error
}

func (c *compactor) reader(i int) *KeyReader {
	if c.readers[i].s == nil {
		c.readers[i].Open(c.s, &c.runs[i].Keys)
	}
	return &c.readers[i]
}

// rowsOf yields the rows of the current topic in a key file: those of its tombstones, or those of its other records. It
// stops early after an error, or when the removal has reached its limit of memory.
func (c *compactor) rowsOf(file *KeyReader, tombstones bool) iter.Seq[*KeyRow] {
	return func(yield func(*KeyRow) bool) {
		r := file.Seek(KeyID{Topic: c.Topic, IsTombstone: tombstones}, 0)
		for r != nil && r.Topic == c.Topic && r.IsTombstone == tombstones {
			c.step()
			if !c.canGoOn() {
				return
			}
			if !c.isAborted(r) && !yield(r) {
				return
			}
			r = file.Next()
		}
	}
}

// isAborted reports whether a row must neither replace nor delete a record (T6).
func (c *compactor) isAborted(r *KeyRow) bool {
	return r.Offset < c.Through && c.aborted.Has(r.Topic, r.Offset)
}

// step counts a row, and lets the task pause or end after each block.
func (c *compactor) step() {
	c.steps++
	if c.steps%blockRows == 0 && c.err == nil {
		c.err = c.pace()
	}
}

func (c *compactor) canGoOn() bool { return c.err == nil && c.removed.Words() < c.words }

// removeReplaced removes each record whose key has a later record or tombstone.
func (c *compactor) removeReplaced() {
	for _, byTombstone := range [...]bool{false, true} { // one kind at a time, so that the readers only move forwards
		var later KeyRow
		for r := range c.rowsOf(&c.own, false) {
			if c.removed.Has(r.Offset) {
				continue
			}
			id := KeyID{c.Topic, r.Hash, byTombstone}
			if later.KeyID != id { // the rows of a key are neighbours, and share one lookup
				later = c.newestRow(id)
			}
			if r.Offset < later.Offset {
				c.removed.Add(r.Offset)
			}
		}
	}
}

// newestRow returns a key's last row below Through, from the compacted run on. Its offset is 0 if there is none.
func (c *compactor) newestRow(id KeyID) KeyRow {
	for i := len(c.runs) - 1; i >= c.at; i-- {
		row, ok := c.reader(i).Last(id, c.Through)
		for ok && c.isAborted(&row) {
			row, ok = c.reader(i).Last(id, row.Offset)
		}
		if ok {
			return row
		}
	}
	return KeyRow{KeyID: id}
}

// removeDeleted removes each record whose key has a later tombstone.
func (c *compactor) removeDeleted() {
	for i := c.at; i < len(c.runs); i++ {
		for tombstone := range c.rowsOf(c.reader(i), true) {
			if tombstone.Offset >= c.Through {
				continue
			}
			id := KeyID{Topic: c.Topic, Hash: tombstone.Hash}
			below := tombstone.Offset
			for {
				c.step()
				if !c.canGoOn() {
					break
				}
				r, ok := c.own.Last(id, below)
				below = r.Offset
				if !ok || c.removed.Has(below) { // an earlier tombstone has removed the rest
					break
				}
				c.removed.Add(below)
			}
		}
	}
}

// removeTombstones removes the tombstones below the horizon. It returns the horizon that this brings, which is
// normally the offset after the last one removed, and whether one had to stay for another partition.
//
// An earlier pass should have removed the records that these tombstones delete. It checks that again, because with a
// wrong clean offset, removing a tombstone would bring its key back.
func (c *compactor) removeTombstones() (end record.Offset, isHiding bool) {
	if c.Horizon < c.MinHorizon {
		return 0, false
	}
	for r := range c.rowsOf(&c.own, true) {
		isNeeded := r.Offset >= c.Horizon
		for i := c.at; i >= 0 && c.runs[i].To > c.Floor && !isNeeded; i-- {
			older, ok := c.reader(i).Last(KeyID{Topic: c.Topic, Hash: r.Hash}, r.Offset)
			isNeeded = ok && older.Position >= c.Floor
		}
		switch {
		case isNeeded:
		case c.hidesSibling(r):
			isHiding = true
		default:
			c.removed.Add(r.Offset)
			end = max(end, r.Offset+1, c.MinHorizon)
		}
	}
	return end, isHiding
}

// hidesSibling reports whether the tombstone must stay because another partition has an older record of its key.
// Without the tombstone, a read of the whole topic would return that deleted record (K4).
//
// It also counts records below the other partition's floor. Nodes see a floor move at different times, and must all
// compute the same removal.
func (c *compactor) hidesSibling(tombstone *KeyRow) bool {
	for i := 0; i <= c.at && c.runs[i].From < c.siblings.End; i++ {
		for _, topic := range c.siblings.Topics {
			c.step()
			if c.reader(i).hasRowBefore(KeyID{Topic: topic, Hash: tombstone.Hash}, tombstone.Position) {
				return c.isLastOfKey(tombstone)
			}
		}
	}
	return false
}

// isLastOfKey reports whether r is its key's last record or tombstone in this partition, below Through.
func (c *compactor) isLastOfKey(r *KeyRow) bool {
	return max(c.newestRow(KeyID{c.Topic, r.Hash, false}).Offset, c.newestRow(KeyID{c.Topic, r.Hash, true}).Offset) <= r.Offset
}

// hasRowBefore reports whether the file has a row of a key below a position.
func (r *KeyReader) hasRowBefore(id KeyID, position record.Position) bool {
	if _, ok := r.Last(id, math.MaxUint64); !ok { // unlike Seek, it asks the filter
		return false
	}
	first := r.Seek(id, 0)
	return first != nil && first.Position < position
}

// eachChunk passes on the chunks of a run that lose records, and how many.
func (s *Store) eachChunk(run *manifest.Run, r *Removal, take func(k *Chunk, removed uint64)) error {
	for i := range r.Topics {
		for k, err := range s.Chunks(run, r.Topics[i].Topic, 0, nil) {
			if err != nil {
				return err
			}
			if n := r.offsets[k.Topic].Count(k.First, k.Next); n > 0 {
				take(k, min(n, k.Count))
			}
		}
	}
	return nil
}

// Gains returns, for each pack with records that r removes, about how many bytes a rewrite would free. It also returns
// the topics that have such records in a missing or corrupt pack.
func (s *Store) Gains(run *manifest.Run, r *Removal) (gains map[manifest.Number]int64, unreadable map[uint64]bool, _ error) {
	gains = make(map[manifest.Number]int64)
	unreadable = make(map[uint64]bool)
	err := s.eachChunk(run, r, func(k *Chunk, removed uint64) {
		f := run.Packs[k.Pack]
		gains[f.Number] += k.share(removed)
		if !s.Has(f) && !s.IsEvicted(f) {
			unreadable[k.Topic] = true
		}
	})
	return gains, unreadable, err
}

// Spare shrinks r so that it removes nothing from the packs that reuse accepts, which the task does not rewrite.
// Removing only some of the records is safe, since a key's newest record always stays, and a tombstone outlasts the
// records that it deletes.
func (s *Store) Spare(run *manifest.Run, r *Removal, reuse func(manifest.File) bool) error {
	return s.eachChunk(run, r, func(k *Chunk, _ uint64) {
		if reuse(run.Packs[k.Pack]) {
			r.offsets[k.Topic].Remove(k.First, k.Next)
			r.IsPartial = true
		}
	})
}
