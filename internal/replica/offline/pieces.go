package offline

import "github.com/logd-io/logd/internal/replica/state/machine"

// HasOffset reports whether b.FirstOffset is known. The state machine remembers no offsets for a part with several pieces.
func (b *Batch) HasOffset() bool {
	if b.Verdict != machine.Duplicate.String() {
		return b.Verdict == VerdictAccepted
	}
	whole := &b.Parts[b.part]
	return !whole.IsSpread() || whole.Count == 1
}
