package batcher

import (
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// Substitute is a refusal for Batch.Refuse, after which the leader does something else in the group's place. The producer gets the
// outcome of that.
//
// The group itself cannot change its parts, since a resent batch is recognized by their number and their counts. Run is called
// only once the entry is committed, and only if no earlier attempt has appended the group. If the leader fails in between, the
// producer's retry is a first attempt again. So the group needs a Done mark, which keeps Run from taking effect twice.
type Substitute struct {
	Parts int // of the group
	// Run returns a result for each of the group's parts, and the position from which they are readable. It may block for a commit.
	Run func() ([]PartResult, record.Position, error)
}

func (*Substitute) Error() string { return "the leader replaces the group" }

// runSubstitutes replaces the results of the groups that were refused with a *Substitute.
func (p *PendingBatch) runSubstitutes() {
	for at := range p.res.Parts {
		s, ok := errors.AsType[*Substitute](p.res.Parts[at].Err)
		if !ok {
			continue
		}
		results, position, err := s.Run()
		if err != nil {
			results = slices.Repeat([]PartResult{{Err: err}}, s.Parts)
		}
		copy(p.res.Parts[at:], results)
		p.res.Position = max(p.res.Position, position)
		p.res.FirstOffset = p.res.Parts[0].Offset
	}
}
