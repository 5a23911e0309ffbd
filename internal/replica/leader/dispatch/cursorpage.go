package dispatch

import (
	"slices"
	"sort"
	"weak"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// cursorPage has the records that follow a start, for calls that take them one by one. The log reads and verifies whole batches, in
// each partition. The garbage collector may free a page, so an idle cursor keeps no records in memory. It is immutable.
type cursorPage struct {
	scope      catalog.CursorScope
	start      record.Mark
	partitions []pagedPartition
	records    []catalog.CursorRecord
}

// pagedPartition is a partition from before its page was read.
type pagedPartition struct {
	version   manifest.Version
	committed record.Offset
}

// readOne returns the first record of a reader that begins at start, or none.
func (t *term) readOne(reader *catalog.CursorReader, start *record.Mark) ([]catalog.CursorRecord, error) {
	c := reader.Cursor
	// The versions are taken before the read. Later ones could make a page with an erased record look current.
	page := &cursorPage{scope: c.CursorScope, start: *start, partitions: make([]pagedPartition, len(c.Partitions))}
	for i := range c.Partitions {
		p := &c.Partitions[i]
		page.partitions[i] = pagedPartition{t.topics.Visibility(&p.Topic).Version(), p.Committed()}
	}
	t.mu.Lock()
	cur := t.cursors.get(c.Consumer, t.topics)
	cached := cur.page.Value()
	t.mu.Unlock()
	if cached != nil && cached.canServe(page) {
		if found := cached.first(c, start); found != nil {
			return found, nil
		}
	}
	size := min(len(c.Partitions)*pageBytes, maxResponseBytes)
	var err error
	page.records, err = reader.ReadRecords(size, size)
	if len(page.records) == 0 {
		return nil, err
	}
	if len(page.records) > 1 && !reader.HasSkips() { // only a reader tells which response reports them
		t.mu.Lock()
		cur.page = weak.Make(page)
		t.mu.Unlock()
	}
	return page.records[:1], nil
}

// canServe reports whether p begins no later than a page that is about to be read, and shows the records as that one would.
func (p *cursorPage) canServe(next *cursorPage) bool {
	isCurrent := func(old, now pagedPartition) bool {
		return old.version == now.version && old.committed <= now.committed
	}
	isComparable := p.scope == next.scope && p.start.Epoch == next.start.Epoch && p.start.Whole.IsSet == next.start.Whole.IsSet
	return isComparable && !isAfter(&p.start, &next.start) && slices.EqualFunc(p.partitions, next.partitions, isCurrent)
}

// first returns the first record of p that follows both a start and the committed offsets, or nil.
func (p *cursorPage) first(c *catalog.Cursor, start *record.Mark) []catalog.CursorRecord {
	i := sort.Search(len(p.records), func(i int) bool { return p.records[i].Position >= start.Whole.Position })
	for ; i < len(p.records); i++ {
		rec := &p.records[i]
		own := c.Partition(rec.Partition)
		if own == nil { // it is newer than c
			return nil
		}
		isBeforeStart := own.Name == start.Topic && rec.Offset < start.Offset
		if !isBeforeStart && rec.Offset >= own.Committed() {
			return p.records[i : i+1]
		}
	}
	return nil
}
