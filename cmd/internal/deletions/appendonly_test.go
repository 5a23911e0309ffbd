package deletions

import (
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file has the rules of docs/guides/audit.md: "Records leave only by the topic's age or by an erasure".

// writerBytes is the most that the headers logd-writer and logd-salt add to a record here.
const writerBytes = 80

// forbiddenCalls are the only calls that may fail with APPEND_ONLY.
var forbiddenCalls = []string{"delete key", "trim", "delete topic", "erase all", "set topic"}

// breaksProtection reports whether append_only rules those settings out.
func (t *topic) breaksProtection(c record.TopicConfig) bool {
	if !c.AppendOnly {
		return false
	}
	// "The topic default cannot be append-only, nor one with a size or newest." Several partitions exclude it too.
	if t.name == "default" || c.RetainSize > 0 || c.Keys == record.KeysNewest || c.Partitions > 0 {
		return true
	}
	isFirstOrShorter := c.RetainAge > 0 && (t.config.RetainAge == 0 || c.RetainAge < t.config.RetainAge)
	return t.config.AppendOnly && isFirstOrShorter
}

// checkUnprotected follows a successful call that an append-only topic must refuse.
func (w *world) checkUnprotected(t *topic) {
	if t.config.AppendOnly {
		w.violation("not refused", "topic %s is append-only", t.name)
	}
}

// checkWriters checks append_only_from, and the headers of the records from there on.
func (w *world) checkWriters(t *topic, s *seenTopic) {
	if !t.config.AppendOnly {
		return
	}
	if s.AppendOnlyFrom != t.appendOnlyFrom {
		w.violation("changed without a cause", "topic %s is append-only from %d, not %d", t.name, s.AppendOnlyFrom, t.appendOnlyFrom)
	}
	for _, r := range t.records[t.appendOnlyFrom:] {
		got := s.records[r.offset]
		if got == nil || r.isErased || r.isTombstone {
			continue
		}
		writer := admin
		if r.isFromCluster {
			writer = ""
		}
		if !slices.Equal(headersOf(got, "logd-writer"), []string{writer}) || len(headersOf(got, "logd-salt")) != 1 {
			w.violation("wrong writer", "headers %v for %s", got.Headers, describeRecord(t, r))
		}
	}
}

func headersOf(r *logv1.Record, name string) (values []string) {
	for _, h := range r.GetHeaders() {
		if h.Key == name {
			values = append(values, string(h.Value))
		}
	}
	return values
}
