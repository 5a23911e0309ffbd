package entry

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// CutCheck is what the leader has found out before it raises floors in a topic with keys and partitions: where the cut leaves
// a value whose key loses its newest record (K4). It needs format 5.
type CutCheck struct {
	Topic uint64 // the id of partition 0
	// Stamp is the topic's machine.CutStamp at the lookup. The cut applies only while that is unchanged. It is 0 if the result
	// holds whatever other cuts do.
	Stamp  uint64
	Doubts []Doubts
}

// Doubts adds to the doubts of machine.PartitionKeys in one partition.
type Doubts struct {
	Partition                     uint64 // its id
	DoubtfulBefore, RevivedBefore record.Offset
	DoubtfulOnly, RevivedOnly     DoubtRanges // as in DoubtSet
	// IsExact says that each value among the doubtful offsets does lose a later record of its key. It needs format 6.
	IsExact bool
}

func (k *CutCheck) fields(c *row.Codec) {
	row.Int(c, 1, &k.Topic)
	row.Int(c, 2, &k.Stamp)
	row.List(c, 3, &k.Doubts, record.MaxPartitions, func(d *Doubts, c *row.Codec) {
		row.Int(c, 1, &d.Partition)
		row.Int(c, 2, &d.DoubtfulBefore)
		row.Int(c, 3, &d.RevivedBefore)
		c.String(4, (*string)(&d.DoubtfulOnly))
		c.String(5, (*string)(&d.RevivedOnly))
		c.Bool(6, &d.IsExact)
	})
}

func (k *CutCheck) hasExactDoubts() bool {
	return slices.ContainsFunc(k.Doubts, func(d Doubts) bool { return d.IsExact })
}

// CutChecks returns the checks that the entry carries.
func (c Control) CutChecks() (checks []*CutCheck) {
	switch {
	case c.Topic != nil && c.Topic.Checked != nil:
		return []*CutCheck{c.Topic.Checked}
	case c.Keep != nil && c.Keep.Checked != nil:
		return []*CutCheck{c.Keep.Checked}
	}
	for i := range c.Checked {
		checks = append(checks, &c.Checked[i])
	}
	return checks
}
