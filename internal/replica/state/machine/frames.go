package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Decoding each compressed part on each node would take back much of what compression gains. So the machine decodes only
// the parts whose records can affect it. The others have no Records, only Frames and RecordBytes.
//
// To the rules of this package, a part without Records has no tombstone and no due time, and in a topic without keys they
// ask nothing else. A new rule that looks into records needs its case in needsRecords.

// decodeNeeded precedes the verdict on a batch.
func (m *Machine) decodeNeeded(b *entry.Batch) error {
	for i := range b.Parts {
		if p := &b.Parts[i]; p.Frames != nil && m.needsRecords(b, p) {
			if err := entry.DecodeRecords(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// needsRecords reports whether the machine must decode p, a compressed part of b. No batch changes whether a topic has keys.
func (m *Machine) needsRecords(b *entry.Batch, p *record.Part) bool {
	if b.Copied && p.Count == 1 { // it may be a periodic job; see copyTick
		return true
	}
	for _, piece := range p.Pieces {
		if frame := &piece.Frames[0]; frame.HasTombstone || frame.HasDueTime || m.topics.byName(piece.Topic).HasKeys() {
			return true
		}
	}
	return false
}
