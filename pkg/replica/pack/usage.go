package pack

import (
	"math"

	"github.com/logd-io/logd/pkg/replica/manifest"
)

// Usage says how much of some runs is retained. It is immutable.
type Usage struct {
	Topics  map[uint64]int64          // the stored bytes of each topic's retained records, with their share of the indexes
	Deleted map[manifest.Number]int64 // has each pack with any deleted or erased record, and about how much a rewrite frees
	// Unknown is the error of an unreadable index. Its run counts only in part.
	Unknown error
}

// Reclaimable returns about how many bytes rewriting all packs would free.
func (u *Usage) Reclaimable() (bytes int64) {
	for _, n := range u.Deleted {
		bytes += n
	}
	return bytes
}

// share returns about how many stored bytes that many of the chunk's records take.
func (k *Chunk) share(count uint64) int64 {
	return int64(math.Ceil(float64(k.Stored) * (float64(count) / float64(k.Count))))
}

// Measure reads the indexes of the runs, but only those blocks that several topics share or that a rule cuts through.
func (s *Store) Measure(runs manifest.Runs, rules manifest.Rules) *Usage {
	u := &Usage{Topics: make(map[uint64]int64), Deleted: make(map[manifest.Number]int64)}
	isUniform := func(k *Chunk) bool {
		count, isWhole := k.retained(rules(k.Topic))
		return isWhole || count == 0
	}
	for i := range runs {
		run, factor := &runs[i], withIndex(&runs[i])
		for k, err := range s.walk(run, key{}, isUniform) {
			if err != nil {
				u.Unknown = err
				break
			}
			count, isWhole := k.retained(rules(k.Topic))
			if count > 0 {
				u.Topics[k.Topic] += int64(float64(k.share(count)) * factor)
			}
			if !isWhole {
				u.Deleted[run.Packs[k.Pack].Number] += k.Stored - k.share(count)
			}
		}
	}
	return u
}
