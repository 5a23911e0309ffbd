package machine

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Records leave an append-only topic only by its age or by an erasure. The state machine decides that, since the leader's
// checks miss a change that is in flight. No topic has the property before format 4.

// SuspendedAppendOnlyAge replaces the age of an append-only topic in a salvage, and is the only one that may be shortened. It
// exceeds the 100 years that a user can set, or raising an age would be a way to lower it. It is part of the format.
const SuspendedAppendOnlyAge = 36501 * 24 * time.Hour

// IsAgeSuspended reports whether t is append-only, and has yet to get its age back after a salvage.
func (t *Topic) IsAgeSuspended() bool {
	return t.Config.AppendOnly && t.Config.RetainAge == SuspendedAppendOnlyAge
}

// ForbiddenFields returns the selected fields of an update that t refuses because it is append-only.
func (t *Topic) ForbiddenFields(update record.TopicConfig, fields record.TopicFields) (forbidden record.TopicFields) {
	from := t.Config
	to := from.With(update, fields)
	if !from.AppendOnly {
		return 0
	}
	if !to.AppendOnly {
		// A client that sends all settings with their defaults must not end the protection in passing.
		return fields &^ record.SetsAppendOnly
	}
	isShorter := to.RetainAge > 0 && (from.RetainAge == 0 || to.RetainAge < from.RetainAge)
	if isShorter && !t.IsAgeSuspended() {
		forbidden |= record.SetsRetainAge
	}
	if to.RetainSize > 0 {
		forbidden |= record.SetsRetainSize
	}
	if to.Keys == record.KeysNewest {
		forbidden |= record.SetsKeys
	}
	return forbidden & fields
}

// forbidsChange reports whether t, which may be nil, refuses a change because it is append-only.
func (t *Topic) forbidsChange(c *entry.TopicChange) bool {
	if t == nil || !t.Config.AppendOnly {
		return false
	}
	switch c.Op {
	case entry.Update:
		return t.ForbiddenFields(c.Config, c.Fields) != 0
	case entry.Start:
		// To an auditor, skipped offsets look like removed records. A new topic may still begin at any offset.
		return t.PositionAfter > 0 && c.First > t.Next
	default:
		return c.Op != entry.Create
	}
}

// judgeAppendOnly returns Accepted unless t, which may be nil, refuses a part because it is append-only.
func (t *Topic) judgeAppendOnly(p *record.Part) Verdict {
	switch {
	case t == nil || !t.Config.AppendOnly || p.IsExempt:
		return Accepted
	case record.TombstoneEnd(p.Records) > 0:
		return AppendOnly
	case !p.HasWriter:
		// The client's own headers would pass for the leader's.
		return LacksWriter
	}
	return Accepted
}

// noteAppendOnly prepares t for a configuration.
func (t *Topic) noteAppendOnly(c *record.TopicConfig) {
	if !c.AppendOnly {
		t.AppendOnlyFrom = 0
		return
	}
	if !t.Config.AppendOnly {
		t.AppendOnlyFrom = t.Next
	}
	// An update with these settings is refused. But a mirror's copy or a salvaged topic may have them when it gets the property.
	c.RetainSize = 0
	c.KeepUnfinished = false
	if c.Keys == record.KeysNewest {
		c.Keys = record.KeysHistory
	}
}
