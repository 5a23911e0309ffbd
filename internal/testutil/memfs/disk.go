package memfs

import (
	"cmp"
	"maps"
	"path"
	"slices"
)

// disk is the state of the filesystem: the live content, the synced content, and the changes in
// between. It has no lock.
type disk struct {
	inodes map[uint64]*inode
	dirs   map[string]*directory
	seq    uint64    // the number of changes so far
	freed  []content // the old content of space that is free again, newest last
}

// maxFreed is the largest length of disk.freed.
const maxFreed = 8

type inode struct {
	live    content   // the bytes that a process reads
	durable content   // the bytes that were synced
	dirty   []version // sectors written since, in order
	sizes   []resize  // sizes set since, in order
	opens   int       // open files; 0 after a replay or a crash
	names   int       // durable names and pending rebindings that refer to it
}

// version is the content of a sector after an unsynced write.
type version struct {
	seq    uint64
	sector int
	page   *page
}

func (v version) isInSectors(first, last int) bool { return v.sector >= first && v.sector < last }

// isInWindow reports whether the write lies in a range that inode.window has returned.
func (v version) isInWindow(after, before uint64) bool { return v.seq >= after && v.seq < before }

// resize is an unsynced size.
type resize struct {
	seq  uint64
	size int64
}

type directory struct {
	live    map[string]uint64 // name → inode
	durable map[string]uint64
	pending []rebinding // unsynced changes, in order; they turn the durable names into the live ones
}

// rebinding is one atomic change of a directory. Each of its parts may be empty.
type rebinding struct {
	seq    uint64
	unbind string
	bind   string
	inode  uint64
}

func (r *rebinding) apply(names map[string]uint64) {
	if r.unbind != "" {
		delete(names, r.unbind)
	}
	if r.bind != "" {
		names[r.bind] = r.inode
	}
}

// op is an operation that changes the disk. The recording consists of them.
type op struct {
	kind  opKind
	path  string // the directory, for rebind, mkdir and syncdir
	inode uint64 // the file, for all other kinds
	off   int64  // the byte at which a write begins
	data  []byte // the bytes to write; for corrupt, the bits to flip
	size  int64  // the new size, for resize
	re    rebinding
}

type opKind uint8

const (
	opCreate opKind = iota // an inode, unnamed
	opWrite
	opResize
	opSync
	opMarkClean
	opCorrupt
	opMkdir
	opRebind
	opSyncDir
)

func newDisk() *disk {
	d := &disk{inodes: map[uint64]*inode{}, dirs: map[string]*directory{}}
	for _, root := range []string{"/", "."} {
		d.apply(op{kind: opMkdir, path: root})
	}
	return d
}

func (d *disk) apply(o op) {
	d.seq++
	switch o.kind {
	case opCreate:
		d.inodes[o.inode] = &inode{}
	case opWrite, opResize, opSync, opMarkClean, opCorrupt:
		// During a replay, the file may have no name, so that nothing can read it.
		if n := d.inodes[o.inode]; n != nil {
			d.change(n, o)
		}
	case opMkdir:
		// A directory is durable at once, as vfs.FS promises of MkdirAll.
		if d.dirs[o.path] == nil {
			d.dirs[o.path] = &directory{live: map[string]uint64{}, durable: map[string]uint64{}}
		}
	case opRebind:
		dir := d.dirs[o.path]
		o.re.seq = d.seq
		d.free(dir.live, &o.re)
		o.re.apply(dir.live)
		dir.pending = append(dir.pending, o.re)
		if o.re.bind != "" {
			d.addNames(o.re.inode, 1)
		}
	case opSyncDir:
		d.syncDir(d.dirs[o.path])
	}
}

func (d *disk) syncDir(dir *directory) {
	hasLostName := false
	for _, r := range dir.pending {
		for _, name := range []string{r.unbind, r.bind} {
			if id, isBound := dir.durable[name]; isBound {
				delete(dir.durable, name)
				d.addNames(id, -1)
				hasLostName = true
			}
		}
		r.apply(dir.durable)
	}
	dir.pending = nil
	if hasLostName {
		d.prune()
	}
}

// addNames changes the number of an inode's names. During a replay, the inode may be pruned already.
func (d *disk) addNames(id uint64, delta int) {
	if n := d.inodes[id]; n != nil {
		n.names += delta
	}
}

func (d *disk) change(n *inode, o op) {
	switch o.kind {
	case opWrite:
		first, pages := n.live.pagesAfterWrite(o.data, o.off)
		for i, p := range pages {
			n.live.set(first+i, p)
			n.dirty = append(n.dirty, version{d.seq, first + i, p})
		}
		if end := o.off + int64(len(o.data)); end > n.live.size {
			n.live.size = end
			n.sizes = append(n.sizes, resize{d.seq, end})
		}
	case opResize:
		d.resize(n, o.size)
	case opSync:
		n.sync()
	case opMarkClean:
		n.dirty = nil
	case opCorrupt:
		for _, c := range []*content{&n.live, &n.durable} {
			var b [1]byte
			if c.read(b[:], o.off) == 1 {
				b[0] ^= o.data[0]
				first, pages := c.pagesAfterWrite(b[:], o.off)
				c.set(first, pages[0])
			}
		}
	}
}

// resize sets a size. If that truncates a block, the rest of the block is zeroed. This is a write
// like any other: it may reach the disk before the new size does, or never.
func (d *disk) resize(n *inode, size int64) {
	if size < n.live.size {
		if int64(len(n.live.pages))*SectorBytes >= size+SectorBytes {
			d.addFreed(n.live.clone())
		}
		for sector := int(size / SectorBytes); sector < min(blockEnd(size), len(n.live.pages)); sector++ {
			if p := n.live.page(sector); p != nil {
				n.dirty = append(n.dirty, version{d.seq, sector, cutPage(p, max(0, size-int64(sector)*SectorBytes))})
			}
		}
	}
	n.live.truncate(size)
	n.sizes = append(n.sizes, resize{d.seq, size})
}

// blockEnd rounds a byte offset up to a block boundary, and returns the number of the sector that starts there.
func blockEnd(off int64) int {
	const blockBytes = blockSectors * SectorBytes
	return int((off+blockBytes-1)/blockBytes) * blockSectors
}

// sync makes n durable. It applies only the changes, since files may be large.
func (n *inode) sync() {
	sizes := n.sizes
	shrink := func(before uint64) {
		for len(sizes) > 0 && sizes[0].seq <= before {
			n.durable.truncate(sizes[0].size)
			sizes = sizes[1:]
		}
	}
	for _, v := range n.dirty {
		shrink(v.seq)
		if int64(v.sector)*SectorBytes < n.durable.size {
			n.durable.set(v.sector, v.page)
		}
	}
	shrink(^uint64(0))
	n.dirty, n.sizes = nil, nil
}

// free adds a file's content to disk.freed if r removes or replaces the file's last name.
func (d *disk) free(names map[string]uint64, r *rebinding) {
	id, replaced := names[r.bind]
	if r.bind == "" {
		id, replaced = names[r.unbind]
	}
	if n := d.inodes[id]; replaced && n != nil {
		d.addFreed(n.live.clone())
	}
}

// addFreed adds c to the freed contents.
func (d *disk) addFreed(c content) {
	if len(c.pages) == 0 {
		return
	}
	if len(d.freed) == maxFreed {
		d.freed = append([]content(nil), d.freed[1:]...)
	}
	d.freed = append(d.freed, c)
}

// prune forgets the inodes that have no name and are not open.
func (d *disk) prune() {
	for id, n := range d.inodes {
		if n.opens == 0 && n.names == 0 {
			delete(d.inodes, id)
		}
	}
}

func (d *disk) clone() *disk {
	c := &disk{
		inodes: make(map[uint64]*inode, len(d.inodes)), dirs: make(map[string]*directory, len(d.dirs)),
		seq: d.seq, freed: append([]content(nil), d.freed...),
	}
	for id, n := range d.inodes {
		c.inodes[id] = &inode{
			live: n.live.clone(), durable: n.durable.clone(), names: n.names,
			dirty: append([]version(nil), n.dirty...), sizes: append([]resize(nil), n.sizes...),
		}
	}
	for name, dir := range d.dirs {
		c.dirs[name] = &directory{live: maps.Clone(dir.live), durable: maps.Clone(dir.durable), pending: append([]rebinding(nil), dir.pending...)}
	}
	return c
}

// lookup returns the inode that a name is bound to.
func (d *disk) lookup(name string) (uint64, bool) {
	dir := d.dirs[path.Dir(name)]
	if dir == nil {
		return 0, false
	}
	id, ok := dir.live[path.Base(name)]
	return id, ok
}

// sortedKeys returns the keys of m in order. The result is never nil.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
