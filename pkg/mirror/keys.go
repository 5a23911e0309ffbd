package mirror

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules for topics with keys. DESIGN.md has the reasons.

// keysOf returns the offsets of a topic's compaction.
func keysOf(t *nodev1.MirrorTopic) entry.SourceKeys {
	k := t.GetCompaction()
	return entry.SourceKeys{
		Clean: record.Offset(k.GetClean()), Horizon: record.Offset(k.GetHorizon()), Through: record.Offset(k.GetThrough()),
		DoubtfulBefore: record.Offset(t.GetDoubtfulBefore()), RevivedBefore: record.Offset(t.GetRevivedBefore()),
	}
}

// tombstonesOf returns the offsets that say which of a topic's records are tombstones.
func tombstonesOf(t *nodev1.MirrorTopic) entry.SourceTombstones {
	k := t.GetCompaction()
	return entry.SourceTombstones{
		NullsEnd: record.Offset(k.GetNullsEnd()), MinHorizon: record.Offset(k.GetMinHorizon()), ErasedEnd: record.Offset(k.GetErasedEnd()),
		KeptNullsEnd: record.Offset(k.GetKeptNullsEnd()),
	}
}

// hasOutdatedTombstones reports whether a binding would change the copy's tombstones. It takes no offset beyond its records.
func (p *pair) hasOutdatedTombstones() bool {
	source := tombstonesOf(p.source)
	target := tombstonesOf(p.target)
	next := record.Offset(p.target.GetNext())
	lacksErasure := target.ErasedEnd < source.ErasedEnd && source.ErasedEnd <= next
	lacksKeptNulls := max(target.KeptNullsEnd, target.NullsEnd) < source.KeptNullsEnd // below NullsEnd they are tombstones by now
	return lacksErasure || lacksKeptNulls || target.NullsEnd < min(source.NullsEnd, next) || target.MinHorizon < source.MinHorizon
}

// clean returns the Origin.Clean that the copy has after this survey.
func (p *pair) clean() uint64 {
	isEmpty := p.mustSkip || p.target == nil || p.target.GetEmpty()
	if now := p.source.GetCompaction().GetClean(); isEmpty && now > p.next {
		return now
	}
	return p.target.GetOrigin().GetClean()
}

// hasOutdatedKeys reports whether the target must learn of a compaction or of doubtful records in the source.
func (p *pair) hasOutdatedKeys() bool {
	source := keysOf(p.source)
	target := keysOf(p.target)
	lacksDoubt := source.DoubtfulBefore > target.DoubtfulBefore || source.RevivedBefore > target.RevivedBefore
	return lacksDoubt || p.clean() != p.target.GetOrigin().GetClean() || p.lacksHorizon(p.source.GetCompaction())
}

func (p *pair) lacksHorizon(c *nodev1.MirrorCompaction) bool {
	return min(c.GetHorizon(), p.clean()) > p.target.GetCompaction().GetHorizon()
}

// knows reports whether a stream's announcement, which may be nil, is no news to the target.
func (p *pair) knows(c *nodev1.MirrorCompaction) bool {
	return c.GetThrough() <= p.target.GetOrigin().GetThrough() && !p.lacksHorizon(c)
}

// checkHorizon stops a copy that may hold a key whose tombstone it will never get (K2).
func (p *pair) checkHorizon() {
	now := p.source.GetCompaction()
	if now.GetHorizon() <= max(p.next, min(p.clean(), now.GetClean())) {
		return
	}
	p.stop(Outdated, "the source has removed tombstones below offset %d, and the copy ends at %d, so it may have deleted keys: %s; "+
		"a longer tombstone_age prevents this", now.GetHorizon(), p.next, p.adviceForOutdated())
}

func (p *pair) adviceForOutdated() string {
	if p.name == record.DefaultTopic {
		return "it cannot be deleted, so use an empty cluster as the target"
	}
	return "back up the copy, since it may have records that the source has dropped; then delete the topic in the target, and the mirror copies it again"
}

// isIncomplete reports whether the copy may lack a record that compaction has removed, and also its replacement.
func (p *pair) isIncomplete() bool {
	o := p.target.GetOrigin()
	return o.GetCopied() < o.GetThrough() && (!o.GetPromoted() || p.state == Promoted)
}
