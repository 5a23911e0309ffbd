package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the model's rules for null values that become tombstones, and for a partition's last record.

// simNulls is what the model knows about the null values of a topic.
type simNulls struct {
	mayHaveNulls bool     // as far as the state machine can tell, some may be no tombstones yet
	nullsBy      simEntry // the last entry that has turned them into tombstones
}

// simNull is set in a record that was a null value, and has become a tombstone.
type simNull struct {
	wasNull   bool
	mayBeGone bool // compaction could already remove it as a value
}

func isNullValue(text string) bool { return strings.HasSuffix(text, nullValue) }

func (t *simTopic) hasRecords() bool { return len(t.records) > t.lowest || len(t.pinned) > 0 }

// makeTombstones follows a change of the format, or of the settings of t.
func (m *simModel) makeTombstones(t *simTopic) {
	if m.format < entry.Format5 || t.config.Keys != record.KeysNewest || !t.mayHaveNulls {
		return
	}
	t.mayHaveNulls = false
	t.nullsBy = m.entry
	for i := range t.records {
		r := &t.records[i]
		if r.isIndexed && !r.isTombstone && r.erasedBy == 0 && isNullValue(r.text) {
			t.makeTombstone(record.Offset(i))
		}
	}
}

func (t *simTopic) makeTombstone(offset record.Offset) {
	r := &t.records[offset]
	r.simNull = simNull{wasNull: true, mayBeGone: t.mayLack(offset)}
	r.isTombstone = true
	r.indexedAt = time.Now()
	r.compactedBy = 0
	if r.mayBeGone {
		return
	}
	for _, at := range t.byKey[keyOf(r.text)] {
		earlier := &t.records[at]
		if at < offset && (earlier.tombstone == 0 || earlier.tombstone > offset) {
			earlier.tombstone = offset
		}
	}
}

// isMadeTombstone reports whether a node's record is the tombstone that r has become.
func (r *simRecord) isMadeTombstone(text string) bool {
	return r.wasNull && text == string(record.AppendTombstone(nil, []byte(r.text)))
}

// mayPrecedeTombstones reports whether a read may have seen null values that the model has as tombstones; mu is held.
func (r *simReader) mayPrecedeTombstones() bool {
	return slices.ContainsFunc(r.want.whole.partitions, func(t *simTopic) bool { return t.nullsBy != 0 && !t.nullsBy.isBy(r.since) })
}

// awaitsRecord reports whether an expired tombstone may stay until the partition gets another record. The last record does,
// and all do until the horizon can pass the clean offset that readers held when null values became tombstones; mu is held.
func (r *simReader) awaitsRecord(tombstone record.Offset) bool {
	limit := record.Offset(len(r.want.records))
	if r.want.config.Keys == record.KeysNewest {
		limit--
	}
	return tombstone >= limit || limit < r.t.Keys.MinHorizon
}
