package mirror

import (
	"cmp"
	"maps"
	"slices"
	"time"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// A target takes no record above an eighth of its log.reserve. Only its refusal reveals that limit, so the task remembers
// the refusal, and stops that one topic for a while. The other topics go on meanwhile.

// oversizedPeriods is after how many periods the mirror offers a refused record again. The target's reserve may have been
// raised, or the record erased.
const oversizedPeriods = 60

// oversizedRecord is a record that the target has refused for its size.
type oversizedRecord struct {
	offset  uint64
	size    int
	retryAt time.Time
}

// noteOversized returns errReplan if the target has refused the batches for a record's size, and otherwise err.
func (s *session) noteOversized(batches []*nodev1.MirrorBatch, err error) error {
	info, _ := apierr.From(err)
	// A promotion needs all topics, and its later comparisons would not know why one is behind.
	if info.Metadata[apierr.KeyTooLarge] == "" || s.isCatchUp {
		return err
	}
	largest := slices.MaxFunc(batches, func(a, b *nodev1.MirrorBatch) int { return cmp.Compare(len(a.GetRecords()), len(b.GetRecords())) })
	put(&s.oversized, largest.GetTopicId(), oversizedRecord{
		offset: largest.GetFirstOffset(), size: len(largest.GetRecords()), retryAt: time.Now().Add(oversizedPeriods * s.period),
	})
	return errReplan
}

// stopOversized stops the topics whose records the target has recently refused.
func (s *session) stopOversized(c *comparison) {
	maps.DeleteFunc(s.oversized, func(_ uint64, r oversizedRecord) bool { return time.Now().After(r.retryAt) })
	for _, p := range c.pairs {
		if r, ok := s.oversized[p.source.GetId()]; ok && p.isFlowing() {
			p.stopOversized(r.offset, r.size)
		}
	}
}

func (p *pair) stopOversized(offset uint64, size int) {
	p.stop(Refused, "the target refuses the %d bytes at offset %d: raise log.reserve there to eight times that size", size, offset)
}

// reported returns copies of the pairs, as a status shows them. The target's leader remembers a refusal too, for the commands
// and for the time in which the mirror offers the record again.
func (c *comparison) reported() []*pair {
	pairs := make([]*pair, len(c.pairs))
	for i, p := range c.pairs {
		pairs[i] = new(*p)
		if p.isFlowing() && p.target.GetRefusedBytes() != 0 {
			pairs[i].stopOversized(p.target.GetRefusedOffset(), int(p.target.GetRefusedBytes()))
		}
	}
	holdPartitions(pairs)
	return pairs
}
