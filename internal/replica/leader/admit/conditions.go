package admit

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/wire/record"
)

// widenConditions makes "absent" and "present" on a bare name cover all partitions. It does so even if the topic has one
// partition, since a growth may overtake the batch. An offset covers them only if its client has said in which partition it counts.
func (s *Submitter) widenConditions(b *batcher.Batch) {
	isCloned := false
	for from, group := range record.Groups(b.Parts) {
		for i := range group {
			p := &group[i]
			if p.If == nil {
				continue
			}
			isForWhole := p.If.Expect != record.ExpectOffset && !p.MeansOnePartition(group[0].Done)
			if !isForWhole || !p.HasOneKey() {
				continue
			}
			if !isCloned {
				b.Parts = slices.Clone(b.Parts) // they are the caller's
				isCloned = true
			}
			whole := *p.If
			whole.IsWhole = true
			b.Parts[from+i].If = &whole
		}
	}
}
