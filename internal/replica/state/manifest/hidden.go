package manifest

import "github.com/logd-io/logd/internal/wire/record"

// LastHidden returns the last range of open or aborted records that begins before an offset. It is empty if there is none.
func (v Visibility) LastHidden(before record.Offset) (last Range) {
	if before == 0 {
		return last
	}
	from := Range{From: before - 1}
	if open := v.partition.Open.set; open != nil {
		r, _ := open.tree.Floor(OpenRange{Range: from})
		last = r.Range
	}
	if v.aborted.tree != nil {
		r, _ := v.aborted.tree.Floor(AbortedRange{Topic: v.partition.ID, Range: from})
		if r.Topic == v.partition.ID && r.To > last.To {
			last = r.Range
		}
	}
	return last
}
