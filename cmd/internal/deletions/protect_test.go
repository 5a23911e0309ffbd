package deletions

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules of "Protect a topic" in docs/guides/topics.md.

// isProtected reports whether the leader's topics.protect names a topic, or the topic whose dead letters it holds.
func (w *world) isProtected(t *topic) bool {
	name := t.base()
	for strings.HasSuffix(name, ".dead") {
		name = strings.TrimSuffix(name, ".dead")
	}
	return slices.ContainsFunc(w.cluster.leader().file.Topics.Protect, func(pattern string) bool {
		prefix, isOpen := strings.CutSuffix(pattern, "*")
		return name == pattern || isOpen && strings.HasPrefix(name, prefix)
	})
}

// checkRemovable follows a call that has deleted or trimmed a topic.
func (w *world) checkRemovable(t *topic) {
	w.checkUnprotected(t)
	if w.isProtected(t) {
		w.violation("not refused", "topics.protect names topic %s", t.name)
	}
}

// checkKeepsAsMuch follows a call that has changed the settings of a topic.
func (w *world) checkKeepsAsMuch(t *topic, next record.TopicConfig) {
	now := t.config
	isShorter := next.RetainAge > 0 && next.RetainAge < now.RetainAge
	isSmaller := next.RetainSize > 0 && (now.RetainSize == 0 || next.RetainSize < now.RetainSize)
	beginsCompaction := next.Keys == record.KeysNewest && now.Keys != record.KeysNewest
	dropsJobs := !next.KeepUnfinished && (now.KeepUnfinished || w.keepsUnfinished(t, now) && next.RetainAge > 0 && next.RetainAge != now.RetainAge)
	keepsLess := isShorter || isSmaller || beginsCompaction || dropsJobs
	if keepsLess && t.next() > 0 && w.isProtected(t) {
		w.violation("not refused", "the protected topic %s went from %v to %v", t.name, now, next)
	}
}
