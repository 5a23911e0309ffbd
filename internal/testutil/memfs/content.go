package memfs

// page is a sector of a file. It is immutable once it is part of a content, so that filesystems
// can share it: a clone copies only pointers.
type page [SectorBytes]byte

// blockSectors is how many sectors a filesystem allocates at once: 4 KiB.
const blockSectors = 8

var zeroPage page

// content is the bytes of a file. It is sparse: a page that is nil or beyond the slice was never
// written and reads as zeros. The part of the last page beyond size is zeros.
type content struct {
	size  int64
	pages []*page
}

func (c *content) clone() content {
	return content{size: c.size, pages: append([]*page(nil), c.pages...)}
}

func (c *content) page(sector int) *page {
	if sector < len(c.pages) {
		return c.pages[sector]
	}
	return nil
}

func (c *content) set(sector int, p *page) {
	if sector >= len(c.pages) {
		if p == nil {
			return
		}
		c.pages = append(c.pages, make([]*page, sector+1-len(c.pages))...)
	}
	c.pages[sector] = p
}

// read copies the bytes at the given offset into b, and returns how many it copied.
func (c *content) read(b []byte, off int64) int {
	if off >= c.size {
		return 0
	}
	b = b[:min(int64(len(b)), c.size-off)]
	for n := 0; n < len(b); {
		at := off + int64(n)
		from := int(at % SectorBytes)
		dst := b[n:min(len(b), n+SectorBytes-from)]
		if p := c.page(int(at / SectorBytes)); p != nil {
			copy(dst, p[from:])
		} else {
			clear(dst)
		}
		n += len(dst)
	}
	return len(b)
}

// pagesAfterWrite returns the new pages that result from writing b at the given offset, and the sector number of the
// first one. It does not change c.
func (c *content) pagesAfterWrite(b []byte, off int64) (first int, pages []*page) {
	first = int(off / SectorBytes)
	last := int((off + int64(len(b)) - 1) / SectorBytes)
	backing := make([]page, last-first+1)
	pages = make([]*page, len(backing))
	for i := range backing {
		pages[i] = &backing[i]
	}
	for _, sector := range []int{first, last} {
		if p := c.page(sector); p != nil {
			backing[sector-first] = *p
		}
	}
	for at := int(off % SectorBytes); len(b) > 0; at = 0 {
		n := copy(backing[0][at:], b)
		b, backing = b[n:], backing[1:]
	}
	return first, pages
}

// cutPage returns p with its bytes zeroed from the given offset on, without changing p. It returns nil for nil.
func cutPage(p *page, off int64) *page {
	if p == nil || off >= SectorBytes {
		return p
	}
	q := *p
	clear(q[off:])
	return &q
}

// truncate sets the size.
func (c *content) truncate(size int64) {
	if size < c.size {
		if n := int((size + SectorBytes - 1) / SectorBytes); n < len(c.pages) {
			c.pages = c.pages[:n]
		}
		if sector := int(size / SectorBytes); sector < len(c.pages) {
			c.pages[sector] = cutPage(c.pages[sector], size%SectorBytes)
		}
	}
	c.size = size
}
