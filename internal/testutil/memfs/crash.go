package memfs

import (
	"encoding/binary"
	"hash/maphash"
	"maps"
	"slices"
	"sort"
)

// What a power loss may leave of changes that were not synced:
//
//   - Names and sizes, in one of two ways. A journalling filesystem (ext4, xfs) keeps all changes up to some moment,
//     over all files and directories. A weaker one (POSIX promises no more) keeps any subset of the changes of a
//     directory, each completely, and for each file any of the sizes that it had.
//   - Bytes, in any order and independent of the sizes. A disk writes 512 bytes or 4 KiB at once. Each such piece has
//     its synced content, or the content after any later write. A truncation zeroes the rest of its block, and those
//     zeros may reach the disk even if the new size does not.
//   - Old data, in space that a file had not filled at its last sync, either beyond its length at that time or where
//     an unsynced write went. Such space may contain sectors of files that were deleted, truncated or never named, at
//     their old byte offset or at another.
//
// Space that was allocated and synced but never written reads as zeros, as vfs.File promises.

// crash returns one of the states that a power loss may leave.
func (d *disk) crash(ch Chooser) *disk {
	c := &disk{inodes: make(map[uint64]*inode, len(d.inodes)), dirs: make(map[string]*directory, len(d.dirs)), seq: d.seq, freed: slices.Clone(d.freed)}
	m := d.planCrash(ch)
	for _, name := range sortedKeys(d.dirs) {
		dir := d.dirs[name]
		names := maps.Clone(dir.durable)
		for i := range dir.pending {
			if m.chooseSurvival(dir.pending[i].seq) {
				dir.pending[i].apply(names)
			}
		}
		c.dirs[name] = &directory{live: names, durable: maps.Clone(names)}
		for _, base := range sortedKeys(names) {
			id := names[base]
			if c.inodes[id] != nil {
				c.inodes[id].names++ // two names, in the middle of a rename
				continue
			}
			result := d.inodes[id].crash(m, d.freed)
			c.inodes[id] = &inode{live: result, durable: result.clone(), names: 1}
		}
	}
	for _, id := range sortedKeys(d.inodes) {
		if c.inodes[id] == nil {
			c.addFreed(d.inodes[id].live.clone())
		}
	}
	return c
}

// crashPlan holds the decisions of one crash that apply to all files.
type crashPlan struct {
	Chooser
	journal uint64 // changes of names and sizes up to this one survive; 0: any may survive
	block   int    // how many sectors are written and allocated at once
	data    dataMode
	until   uint64 // with inOrder, the seq of the last write that survives
}

type dataMode int

const (
	anyData dataMode = iota // each piece independently keeps any of its versions
	inOrder                 // all writes up to some moment survive
)

func (d *disk) planCrash(ch Chooser) *crashPlan {
	m := &crashPlan{Chooser: ch, block: 1}
	var meta, data []uint64
	for _, dir := range d.dirs {
		for i := range dir.pending {
			meta = append(meta, dir.pending[i].seq)
		}
	}
	for _, n := range d.inodes {
		for _, s := range n.sizes {
			meta = append(meta, s.seq)
		}
		for _, v := range n.dirty {
			data = append(data, v.seq)
		}
	}
	meta = distinct(meta)
	if len(meta) > 0 && ch.Choose(2) == 0 {
		if at := ch.Choose(len(meta) + 1); at > 0 {
			m.journal = meta[at-1]
		} else {
			m.journal = 1 // older than all pending changes
		}
	}
	data = distinct(data)
	if len(data) == 0 {
		return m
	}
	if ch.Choose(2) == 0 {
		m.block = blockSectors
	}
	if ch.Choose(2) == 0 {
		m.data = inOrder
		if at := ch.Choose(len(data) + 1); at > 0 {
			m.until = data[at-1]
		}
	}
	return m
}

// chooseSurvival decides whether a change of a name survives.
func (m *crashPlan) chooseSurvival(seq uint64) bool {
	if m.journal != 0 {
		return seq <= m.journal
	}
	return m.Choose(2) == 1
}

// survivingResizes decides how many of the size changes since the last sync survive. The last surviving one gives the
// size of the file.
func (m *crashPlan) survivingResizes(sizes []resize) int {
	if m.journal == 0 {
		return m.Choose(len(sizes) + 1)
	}
	return sort.Search(len(sizes), func(i int) bool { return sizes[i].seq > m.journal })
}

// crash returns the bytes that are left of a file.
func (n *inode) crash(m *crashPlan, freed []content) content {
	kept := m.survivingResizes(n.sizes)
	if len(n.dirty) == 0 && len(n.sizes) == 0 {
		return n.durable.clone()
	}
	result := content{size: n.durable.size}
	if kept > 0 {
		result.size = n.sizes[kept-1].size
	}
	stale := m.stale(freed)
	sectors := int((result.size + SectorBytes - 1) / SectorBytes)
	top := min(sectors, max(len(n.durable.pages), n.highestDirtySector()+blockSectors))
	if stale != nil {
		top = sectors // old data may also be where nothing was written
	}
	for first := 0; first < top; first += m.block {
		n.crashPiece(m, &result, first, min(first+m.block, top), kept, stale)
	}
	if last := int(result.size / SectorBytes); last < len(result.pages) {
		result.pages[last] = cutPage(result.pages[last], result.size%SectorBytes)
	}
	return result
}

func (n *inode) highestDirtySector() int {
	top := 0
	for _, v := range n.dirty {
		top = max(top, v.sector)
	}
	return top
}

// crashPiece decides what a crash leaves in the sectors [first, last), which the disk writes at once.
func (n *inode) crashPiece(m *crashPlan, result *content, first, last, kept int, stale func(int) *page) {
	after, before, low := n.window(first, kept)
	var seqs []uint64
	for _, v := range n.dirty {
		if v.isInSectors(first, last) && v.isInWindow(after, before) {
			seqs = append(seqs, v.seq)
		}
	}
	seqs = distinct(seqs)
	until := uint64(0)
	switch {
	case m.data == inOrder:
		until = m.until
	case len(seqs) > 0:
		if at := m.Choose(len(seqs) + 1); at > 0 {
			until = seqs[at-1]
		}
	}
	// Fresh space contains nothing durable: the filesystem may have given it to the file just
	// now.
	fresh := stale != nil && (int64(first)*SectorBytes >= low || n.isFilling(first, last, after, before))
	old := fresh && m.Choose(2) == 1
	for sector := first; sector < last; sector++ {
		var p *page
		if after == 0 {
			p = n.durable.page(sector)
		}
		empty := p == nil
		for _, v := range n.dirty {
			if v.sector == sector && v.isInWindow(after, before) && v.seq <= until {
				p, empty = v.page, false
			}
		}
		if empty && old {
			p = stale(sector)
		}
		result.set(sector, p)
	}
}

// window returns which unsynced writes of a sector can survive, given how many of the file's size changes survive: the
// writes with a seq in [after, before). If that range starts at 0, the synced bytes can survive too. The third result
// is the smallest of the synced size and the surviving sizes.
func (n *inode) window(sector, kept int) (after, before uint64, low int64) {
	before = ^uint64(0)
	low = n.durable.size
	for i, s := range n.sizes {
		cuts := blockEnd(s.size) <= sector
		switch {
		case i < kept:
			low = min(low, s.size)
			if cuts && s.size < n.sizeBefore(i) {
				after = s.seq
			}
		case cuts && s.size < n.sizeBefore(i) && before == ^uint64(0):
			before = s.seq
		}
	}
	return after, before, low
}

func (n *inode) sizeBefore(i int) int64 {
	if i == 0 {
		return n.durable.size
	}
	return n.sizes[i-1].size
}

// isFilling returns whether an unsynced write went to one of the sectors [first, last), which are
// one block, and nothing durable is there.
func (n *inode) isFilling(first, last int, after, before uint64) bool {
	for sector := first; sector < last; sector++ {
		if after == 0 && n.durable.page(sector) != nil {
			return false
		}
	}
	for _, v := range n.dirty {
		if v.isInSectors(first, last) && v.isInWindow(after, before) {
			return true
		}
	}
	return false
}

// stale chooses the old data that appears in space that a file has not filled. It returns nil if that space reads as
// zeros.
func (m *crashPlan) stale(freed []content) func(sector int) *page {
	if len(freed) == 0 || m.Choose(2) == 0 {
		return nil
	}
	from := freed[m.Choose(len(freed))]
	shift := 0
	if m.Choose(2) == 1 {
		shift = 1 + m.Choose(2*blockSectors)
	}
	return func(sector int) *page { return from.page(sector + shift) }
}

func distinct(seqs []uint64) []uint64 {
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

// sum hashes every name and every byte. If the durable bytes differ from the live ones, it hashes
// both.
func (d *disk) sum(seed maphash.Seed) uint64 {
	var h maphash.Hash
	h.SetSeed(seed)
	number := func(v uint64) {
		var b [8]byte
		binary.LittleEndian.PutUint64(b[:], v)
		h.Write(b[:])
	}
	bytes := func(c *content) {
		number(uint64(c.size))
		for i, p := range c.pages {
			if p != nil && *p != zeroPage {
				number(uint64(i))
				h.Write(p[:])
			}
		}
	}
	for _, name := range sortedKeys(d.dirs) {
		dir := d.dirs[name]
		h.WriteString(name)
		number(uint64(len(dir.pending)))
		for _, base := range sortedKeys(dir.live) {
			h.WriteString(base)
			n := d.inodes[dir.live[base]]
			bytes(&n.live)
			if len(n.dirty)+len(n.sizes) > 0 {
				bytes(&n.durable)
			}
			number(uint64(len(n.dirty)))
		}
	}
	return h.Sum64()
}
