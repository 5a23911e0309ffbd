package mirror

import (
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// auditCopies writes an audit line for each part of a change that can destroy something in this cluster: skipped
// records, new settings of a copy, and deleted cursors and queues. The rest is the mirror's steady progress, and gets none.
func (s *Service) auditCopies(by call.Caller, c *entry.MirrorChange) {
	for i := range c.Bindings {
		b := &c.Bindings[i]
		if c.Op == entry.SkipGap {
			by.Audit("topic", b.Name, "skip_to", b.First)
		}
		if c.Op == entry.Bind || c.Op == entry.SkipGap {
			s.auditSettings(by, b)
		}
	}
	for i := range c.Consumers {
		if c.Consumers[i].Remove {
			by.AuditConsumer(c.Consumers[i].Consumer, "change", "delete")
		}
	}
}

// auditSettings writes an audit line if a binding brings other settings to an existing topic. All partitions take their
// settings from the binding of partition 0.
func (s *Service) auditSettings(by call.Caller, b *entry.Binding) {
	t, err := s.Catalog.Find(b.Name)
	if err != nil || record.BaseTopic(b.Name) != b.Name {
		return
	}
	known := t.Config
	if t.IsCopy() {
		known = t.Origin.Config // a copy keeps a setting of its own until the source changes that setting
	}
	if changed := known.Diff(b.Config); changed != 0 {
		by.Audit(b.Config.LogPairs(changed, "change", "set", "topic", b.Name)...)
	}
}
