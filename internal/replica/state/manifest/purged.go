package manifest

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// PurgedErasures remembers erasures for a reader of files from before their purge. It is immutable, and no part of the state.
type PurgedErasures struct {
	// The two kinds overlap if a record is erased again after its topic has got keys.
	withKeys, withoutKeys Erasures
}

// With returns p with further erasures. To bound its memory, it takes none once it has MaxErasures ranges.
func (p *PurgedErasures) With(more Erasures) *PurgedErasures {
	if len(p.withKeys)+len(p.withoutKeys) >= MaxErasures {
		return p
	}
	return &PurgedErasures{union(p.withKeys, more, true), union(p.withoutKeys, more, false)}
}

// Hide is like Erasures.Hide. Readers call Visibility.Show instead.
func (p *PurgedErasures) Hide(topic uint64, b *record.Batch) {
	p.withKeys.Hide(topic, b)
	p.withoutKeys.Hide(topic, b)
}

func (p *PurgedErasures) overlap(topic uint64, from, to record.Offset) bool {
	return len(p.withKeys.In(topic, from, to)) > 0 || len(p.withoutKeys.In(topic, from, to)) > 0
}

// union joins the erasures of one kind.
func union(a, b Erasures, keepsKeys bool) Erasures {
	all := slices.DeleteFunc(slices.Concat(a, b), func(e Erasure) bool { return e.KeepsKeys != keepsKeys })
	slices.SortFunc(all, func(a, b Erasure) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.From, b.From)) })
	var joined Erasures
	for _, e := range all {
		if last := len(joined) - 1; last >= 0 && joined[last].Topic == e.Topic && joined[last].To >= e.From {
			joined[last].To = max(joined[last].To, e.To)
		} else {
			joined = append(joined, e)
		}
	}
	return joined
}
