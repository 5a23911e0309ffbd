package machine

import (
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// MaxFormerEnds is of how many deleted partitions a cluster remembers the end. It is part of the format.
	MaxFormerEnds = 10_000
	// maxFormerIDs is for how many of its predecessors a restored partition stands in.
	maxFormerIDs = 8
)

// Past is what restores and failovers have left in a partition, from format 6 on. It is immutable.
type Past struct {
	Gaps   record.Gaps
	Breaks []Break // one for each gap
	// Coming has the gaps of a copy's source that lie beyond the copy's end.
	Coming record.Gaps
	// TrimmedTo is the highest offset to which a floor was raised by name. The gaps that begin below it count as deleted.
	TrimmedTo record.Offset
	// FormerIDs are those of the partitions that restores have replaced by this one, oldest first.
	FormerIDs []uint64
}

// Break places a gap in the log. A gap takes no position, and the partition's chain of batches begins anew after it.
type Break struct {
	Position record.Position // the partition's records before the gap lie below it, and the later ones do not
	// These two are the partition's values before the gap.
	PositionAfter record.Position
	Bytes         uint64
}

func idField(id *uint64, c *row.Codec) { row.Int(c, 1, id) }

func (p *Past) fields(c *row.Codec) {
	row.List(c, 1, &p.Gaps, entry.MaxGaps, entry.GapFields)
	row.List(c, 2, &p.Breaks, entry.MaxGaps, func(b *Break, c *row.Codec) {
		row.Int(c, 1, &b.Position)
		row.Int(c, 2, &b.PositionAfter)
		row.Int(c, 3, &b.Bytes)
	})
	row.List(c, 3, &p.Coming, entry.MaxGaps, entry.GapFields)
	row.Int(c, 4, &p.TrimmedTo)
	row.List(c, 5, &p.FormerIDs, maxFormerIDs, idField)
}

// fits reports whether p, which may be nil, can belong to a partition that ends at next.
func (p *Past) fits(next record.Offset) bool {
	return p == nil || len(p.Gaps) == len(p.Breaks) && p.Gaps.Check(next) == nil && p.Coming.Check(record.MaxGapEnd) == nil
}

// formerEnd is what a restore must know of the deleted partitions that had a name.
type formerEnd struct {
	name  string
	next  record.Offset // none of them has given out this offset, or a higher one
	ids   []uint64      // the newest of them, after its predecessors
	index uint64        // of the entry that has deleted it
}

var formerEndSchema = &table.Schema[string, formerEnd]{
	Key:     func(e *formerEnd) string { return e.name },
	Compare: strings.Compare,
	Fields: func(e *formerEnd, c *row.Codec) {
		c.String(1, &e.name)
		row.Int(c, 2, &e.next)
		row.List(c, 3, &e.ids, maxFormerIDs, idField)
		row.Int(c, 4, &e.index)
	},
}
