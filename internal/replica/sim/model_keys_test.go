package sim

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// The rules for keys, from catalog's DESIGN.md.
const (
	ruleConditions = "conditions see the newest record" // K1
	ruleKeyReads   = "a key has its records"
	ruleCompaction = "only obsolete records go"
	ruleTombstones = "no tombstone is missed" // K2
)

const simTombstoneAge = 3 * time.Second

// simIndex is what the model knows about a topic's keys. It never forgets a record.
type simIndex struct {
	simNulls
	byKey         map[string][]record.Offset // nil: the topic has no keys
	compaction    manifest.Compaction        // of the newest swap
	replacedBelow record.Offset              // compaction has come so far while the topic kept only the newest
}

// simKeyRow is a record's place among those of its key.
type simKeyRow struct {
	simNull
	isIndexed, isTombstone bool
	indexedAt              time.Time
	successor, tombstone   record.Offset // the key's next record of any kind, and its next tombstone; 0: none
	compactedBy            simEntry      // an erasure that found it obsolete
}

func (t *simTopic) configure(to record.TopicConfig) {
	to.Keys = cmp.Or(to.Keys, t.config.Keys)
	getsKeys := to.Keys != record.NoKeys && t.byKey == nil
	t.config = to
	if getsKeys {
		t.byKey = map[string][]record.Offset{}
		t.mayHaveNulls = t.hasRecords()
	}
	for offset := range t.records {
		if r := &t.records[offset]; getsKeys {
			t.index(record.Offset(offset))
		} else if to.Keys == record.KeysHistory && (r.tombstone == 0 || t.records[r.tombstone].appendedBy > r.compactedBy) {
			r.compactedBy = 0
		}
	}
}

// index adds a record to its key. An erasure from before the topic had keys has taken the key too.
func (t *simTopic) index(offset record.Offset) {
	r := &t.records[offset]
	if t.byKey == nil || r.erasedBy != 0 {
		return
	}
	key := string(record.KeyField([]byte(r.text)))
	if key == "" {
		return
	}
	r.isIndexed, r.isTombstone, r.indexedAt = true, record.IsTombstone([]byte(r.text)), time.Now()
	for _, at := range t.byKey[key] {
		earlier := &t.records[at]
		earlier.successor = cmp.Or(earlier.successor, offset)
		if r.isTombstone {
			earlier.tombstone = cmp.Or(earlier.tombstone, offset)
		}
	}
	t.byKey[key] = append(t.byKey[key], offset)
}

func (r *simRecord) placeholder() string {
	if r.isIndexed {
		return string(record.KeyedPlaceholder([]byte(r.text)))
	}
	return string(record.Placeholder)
}

func (r *simRecord) isDeletedBelow(end record.Offset) bool {
	return !r.isTombstone && 0 < r.tombstone && r.tombstone < end
}

// isObsolete reports whether the next pass must remove a record.
func (t *simTopic) isObsolete(r *simRecord) bool {
	return !r.isTombstone && (r.tombstone > 0 || r.successor > 0 && t.config.Keys == record.KeysNewest)
}

// mayLack reports whether the swaps so far permit a hole at an offset.
func (t *simTopic) mayLack(offset record.Offset) bool {
	r := &t.records[offset]
	if r.abortedBy != 0 || r.isGap {
		return true
	}
	if r.isTombstone {
		return offset < t.compaction.Horizon || r.mayBeGone
	}
	return r.isDeletedBelow(t.compaction.Through) || 0 < r.successor && r.successor < t.replacedBelow
}

// endOf returns the offset after a key's newest record, or 0 if the key is absent.
func (t *simTopic) endOf(key string) record.Offset {
	all := t.byKey[key]
	if n := len(all) - 1; n >= 0 && int(all[n]) >= t.lowest && !t.records[all[n]].isTombstone {
		return all[n] + 1
	}
	return 0
}

// judgeKey decides by the key's true state. Of the leader's lookup it uses only the moment, so a wrong result shows.
func (m *simModel) judgeKey(p *record.Part) (machine.Verdict, record.Offset) {
	t, key := m.topic(p.Topic), string(p.FirstKey())
	switch {
	case p.NeedsKeys() && t.byKey == nil:
		return machine.NoKeys, 0
	case p.If == nil:
		return machine.Accepted, 0
	}
	scope := m.scopeOf(p)
	var begins record.Offset
	isWritten := false
	for _, partition := range scope {
		begin := record.Offset(len(partition.records))
		for begin > 0 && partition.records[begin-1].appendedBy == m.entry {
			begin--
		}
		begins += begin
		isWritten = isWritten || slices.ContainsFunc(partition.byKey[key], func(at record.Offset) bool { return at >= begin })
	}
	holder := holderOf(scope, key)
	end := holder.endOf(key)
	// A key whose value is erased counts as absent. The erasure may have come after the lookup.
	if end > 0 && holder.records[end-1].erasedBy != 0 && !isWritten && p.If.Expect != record.ExpectOffset && !p.If.Found.Exists {
		end = 0
	}
	switch {
	case !isWritten && (p.If.Found.TopicID != scope[0].id || p.If.Found.Next != begins), !isWritten && m.hasNewerTombstones(p.If.Found):
		return machine.LookupOutdated, 0
	case p.If.Expect == record.ExpectAbsent && end > 0, p.If.Expect == record.ExpectPresent && end == 0,
		p.If.Expect == record.ExpectOffset && end != p.If.Offset+1:
		return machine.KeyConflict, end
	}
	return machine.Accepted, 0
}

// hasNewerTombstones reports whether null values have become tombstones since a lookup has found a record among them.
func (m *simModel) hasNewerTombstones(found record.KeyLookup) bool {
	return found.Exists && uint64(m.topics[found.HolderID()-1].nullsBy) != found.NullsSince
}

// scopeOf returns the partitions that a part's condition covers.
func (m *simModel) scopeOf(p *record.Part) []*simTopic {
	t := m.topic(p.Topic)
	if p.If.IsWhole && t.config.IsPartitioned() {
		return t.whole.partitions
	}
	return []*simTopic{t}
}

// holderOf returns the partition that got the last record of a key, or the first one if none did.
func holderOf(partitions []*simTopic, key string) *simTopic {
	holder := partitions[0]
	var end record.Position
	for _, t := range partitions {
		if all := t.byKey[key]; len(all) > 0 && t.records[all[len(all)-1]].position >= end {
			holder = t
			end = t.records[all[len(all)-1]].position + 1
		}
	}
	return holder
}

// conflictingHolder returns the partition that the refusal of a part must name, or nil.
func (m *simModel) conflictingHolder(p *record.Part, v machine.Verdict, end record.Offset) *machine.KeyHolder {
	if v != machine.KeyConflict || end == 0 {
		return nil
	}
	scope := m.scopeOf(p)
	if len(scope) == 1 {
		return nil
	}
	holder := holderOf(scope, string(p.FirstKey()))
	return &machine.KeyHolder{ID: holder.id, Number: uint32(slices.Index(scope, holder))}
}

// forceCompaction notes what an erasure must purge besides its ranges. It reports false if the erasure has to wait for the
// purge of one from before the topic had keys, or before its null values became tombstones.
func (m *simModel) forceCompaction(index uint64, e *manifest.Erase) bool {
	if e.Topic == 0 || m.topics[e.Topic-1].byKey == nil {
		return true
	}
	t := m.topics[e.Topic-1]
	for _, r := range e.Ranges {
		if slices.ContainsFunc(m.erasures.In(t.id, r.From, r.To), func(x manifest.Erasure) bool { return !x.KeepsKeys || x.Index < uint64(t.nullsBy) }) {
			return false
		}
	}
	stable := t.stable()
	for i := range t.records {
		if r := &t.records[i]; t.isObsolete(r) && r.successor < stable { // an open value may be aborted
			r.compactedBy = cmp.Or(r.compactedBy, simEntry(index))
		}
	}
	return true
}

// followCompaction takes the progress of an accepted swap, and checks its horizon; mu is held.
func (o *oracle) followCompaction(c *manifest.Compacted) {
	t := o.model.topics[c.Topic-1]
	o.logEventLocked(t.name, "is compacted through .., clean below .., with the horizon at ..", uint64(c.Through), uint64(c.Clean), uint64(c.Horizon))
	if t.deleted != nil {
		return
	}
	for offset := t.compaction.Horizon; offset < c.Horizon; offset++ {
		if r := &t.records[offset]; r.isTombstone {
			o.counts.ExpiredTombstones++
			if time.Since(r.indexedAt) < simTombstoneAge || offset >= t.compaction.Clean {
				o.violateLocked(ruleTombstones, "entry %d lets tombstone %d of %s go after %v, with %+v", o.applied, offset, t.name, time.Since(r.indexedAt), t.compaction)
			}
		}
	}
	t.compaction = c.Compaction
	if t.config.Keys == record.KeysNewest {
		t.replacedBelow = c.Through
	}
}

// missesTombstone reports whether a cursor would keep a deleted record if it passed this one; mu is held.
func (o *oracle) missesTombstone(in simInput) bool {
	t := in.topic
	if r := &t.records[in.offset]; in.name.Queue || !r.isTombstone || r.hiddenBy != 0 {
		return false
	}
	return slices.ContainsFunc(t.byKey[string(record.KeyField([]byte(in.text())))], func(at record.Offset) bool {
		// A record that nothing has deleted has the tombstone 0, and a new partition may begin with a tombstone.
		return at < in.offset && !t.records[at].isTombstone && t.records[at].tombstone == in.offset && o.consumed.handled[simInput{in.simConsumer, at}]
	})
}

// hasLookedUp reports whether the leader has searched the topic that the part names now; mu is held.
func (o *oracle) hasLookedUp(p *record.Part) bool {
	if o.model.topic(p.Topic) == nil {
		return false
	}
	scope := o.model.scopeOf(p)
	return len(scope) > 0 && scope[0].id == p.If.Found.TopicID
}

// checkConditions compares the verdicts on conditions with the model's; mu is held.
func (o *oracle) checkConditions(parts []record.Part, got, want []machine.PartOutcome) {
	for i := range min(len(got), len(want)) {
		switch p, v := &parts[i], want[i].Verdict; {
		case p.If == nil:
		case !reflect.DeepEqual(got[i], want[i]):
			o.violateLocked(ruleConditions, "entry %d decides %+v about %+v on key %q of %s; want %+v", o.applied, got[i], *p.If, p.FirstKey(), p.Topic, want[i])
		case v == machine.Accepted:
			o.counts.Conditions++
		case v == machine.KeyConflict:
			o.counts.KeyConflicts++
		case v == machine.LookupOutdated && o.hasLookedUp(p):
			o.counts.OutdatedLookups++
		case v == machine.LookupOutdated:
			o.counts.FailedLookups++
		}
	}
}
