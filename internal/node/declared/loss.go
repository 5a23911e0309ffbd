package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxNamedTopics is how many topics a warning names.
const maxNamedTopics = 5

// loss describes the records that a changed setting deletes, judging by this node's log and clock. The zero
// value stands for none.
type loss struct {
	setting string
	message string // for the log
	records uint64
	isBound bool   // there may be fewer records
	details string // continues "a change of <setting> deletes <n> records"
	fields  []any  // for the log
}

func (l loss) String() string {
	if l.isBound {
		return fmt.Sprintf("a change of %s deletes up to %d records%s", l.setting, l.records, l.details)
	}
	return fmt.Sprintf("a change of %s deletes %d records%s", l.setting, l.records, l.details)
}

// WarnOfLosses returns a sentence for each change in next that deletes records, and logs the
// sentences. A typo of one letter can cause such a change. Records are deleted only once the leader and a majority have
// the new setting, so an operator who sees the warning on the first node can still correct it.
func (p *Policy) WarnOfLosses(next *config.Node) (warnings []string) {
	if p.isBlindTo(next) {
		// No warning would read as "nothing is deleted", and the setting counts for the majority all the same.
		const warning = "this node cannot read its topics yet, so it cannot tell which records this change deletes; check the new values before you reload other nodes"
		p.logger.Warn(warning, "node", p.id)
		return []string{warning}
	}
	add := func(l loss, shouldLog bool) {
		if l.records > 0 {
			warnings = append(warnings, l.String())
		}
		if shouldLog {
			p.warn(l)
		}
	}
	if next.Retain != p.Settings().Retain {
		add(p.lossByRetain(next), true)
	}
	for _, d := range next.Declared {
		add(p.sumLosses(d, p.lossByBlock), !p.Replica.View().IsLeader) // the leader logs it when it applies the block
		add(p.sumLosses(d, p.lossByKeys), !p.Replica.View().IsLeader)
	}
	return warnings
}

// isBlindTo reports whether next changes what is kept, while this node cannot count its records.
func (p *Policy) isBlindTo(next *config.Node) bool {
	if _, err := p.Replica.Topics().Find(record.DefaultTopic); !errors.Is(err, catalog.ErrRestoring) {
		return false
	}
	from := retentionOf(p.Settings())
	to := retentionOf(next)
	return from.Limits != to.Limits || !maps.Equal(from.Topics, to.Topics)
}

// warn writes l to the log and the events, unless it has no records.
func (p *Policy) warn(l loss) {
	if l.records == 0 {
		return
	}
	p.logger.Warn(l.message, append([]any{"node", p.id}, l.fields...)...)
	p.events.Add(events.Event{Kind: l.setting, Severity: events.Warning, Node: p.id, Count: l.records, Text: l.String()})
}

// lossByRetain returns the records that the setting retain of the given configuration would delete.
func (p *Policy) lossByRetain(next *config.Node) loss {
	to := Retain(next.Retain)
	blocks := retentionOf(next).Topics
	floorOf, floorsErr := p.Replica.TopicFloors(context.Background(), to, func(name string) bool { return blocks[retention.TopicKey(name)].HasOwnRetention() })
	records, topics, countErr := topicsBelow(p.Replica.Topics(), floorOf)
	if err := cmp.Or(floorsErr, countErr); err != nil {
		p.logger.Warn("cannot tell which records a change of retain deletes", "node", p.id, "err", err)
	}
	return loss{
		setting: "retain", message: "this change of retain deletes records", records: records, details: ": " + topics,
		fields: []any{"records", records, "topics", topics, "age", to.Age, "size", to.Bytes},
	}
}

// topicsBelow counts the records below the topics' new floors.
// It also describes the topics that have most of these records. After an error the count is too low.
func topicsBelow(c *catalog.Catalog, floorOf func(catalog.Topic) record.Position) (records uint64, described string, err error) {
	type share struct {
		name           string
		records, outOf uint64
	}
	topics, err := c.List()
	byName := make(map[string]*share) // the whole topics whose floors rise
	for _, t := range topics {
		if name := record.BaseTopic(t.Name); floorOf(t) > t.Floor {
			byName[name] = &share{name: name}
		}
	}
	for _, t := range topics {
		s := byName[record.BaseTopic(t.Name)]
		if s == nil {
			continue
		}
		from, errFrom := c.Records.Lowest(t)
		to, errTo := from, error(nil)
		if position := floorOf(t); position > t.Floor {
			to, errTo = c.Records.OffsetFrom(t, position)
		}
		if failed := cmp.Or(errFrom, errTo); failed != nil {
			err = failed
			continue
		}
		s.records += uint64(max(to, from) - from)
		s.outOf += uint64(t.Next - from)
	}
	var shares []*share
	for _, s := range byName {
		if s.records > 0 {
			shares = append(shares, s)
			records += s.records
		}
	}
	slices.SortFunc(shares, func(a, b *share) int {
		return cmp.Or(cmp.Compare(b.records, a.records), strings.Compare(a.name, b.name))
	})
	var parts []string
	for _, s := range shares[:min(len(shares), maxNamedTopics)] {
		parts = append(parts, fmt.Sprintf("%d of %d in %s", s.records, s.outOf, s.name))
	}
	if more := len(shares) - maxNamedTopics; more > 0 {
		parts = append(parts, fmt.Sprintf("the rest in %d more", more))
	}
	return records, strings.Join(parts, ", "), err
}

// lossByBlock returns what a topic block deletes, by the setting that deletes more.
func (p *Policy) lossByBlock(d config.Topic, t catalog.Topic) loss {
	topics := p.Replica.Topics()
	block := topicConfig(d)
	lowered := block.NonZero() & block.Diff(t.Config) &^ t.Config.RaisedBy(block)
	if lowered == 0 || t.Config.AppendOnly {
		return loss{}
	}
	from, err := topics.Records.Lowest(t)
	to := from
	setting := record.SetsRetainAge
	limit := []any{"age", d.RetainAge}
	if err == nil && lowered&record.SetsRetainAge != 0 {
		to, err = topics.Records.OffsetAt(t, p.clock().Add(-d.RetainAge).UnixNano())
	}
	if err == nil && lowered&record.SetsRetainSize != 0 {
		floor, floorErr := topics.Space.FloorForSize(t, uint64(d.RetainSize))
		bySize, offsetErr := topics.Records.OffsetFrom(t, floor)
		err = cmp.Or(floorErr, offsetErr)
		if bySize > to {
			to = bySize
			setting = record.SetsRetainSize
			limit = []any{"size", block.RetainSize}
		}
	}
	if err != nil {
		p.logger.Warn("cannot tell which records a change of a topic block deletes", "node", p.id, "topic", d.Name, "err", err)
	}
	if to <= from {
		return loss{}
	}
	n := uint64(to - from)
	l := loss{
		setting: setting.String(), message: "this change of retain_age deletes records", records: n,
		details: fmt.Sprintf(" of topic %q: its lowest offset goes from %d to %d, and %d are left", d.Name, from, to, t.Next-to),
		fields:  append([]any{"topic", d.Name, "records", n, "lowest", from, "lowest_after", to, "left", t.Next - to}, limit...),
	}
	if setting == record.SetsRetainSize {
		l.message = "this change of retain_size deletes records"
	}
	if d.KeepUnfinished || t.Config.KeepUnfinished {
		l.details += "; but unfinished jobs stay"
	}
	return l
}

// lossByKeys returns what a topic block deletes by compaction. Only a pass could count the replaced records.
func (p *Policy) lossByKeys(d config.Topic, t catalog.Topic) loss {
	topics := p.Replica.Topics()
	beginsCompaction := topicConfig(d).Keys == record.KeysNewest && t.Config.Keys != record.KeysNewest && !t.Config.AppendOnly
	lowersLag := t.Config.Keys != record.NoKeys && d.CompactionLag > 0 && d.CompactionLag < t.Config.CompactionLag
	if !beginsCompaction && !lowersLag || !t.HasRecords() {
		return loss{}
	}
	lowest, _ := topics.Records.Lowest(t) // 0 gives a bound too
	n := uint64(max(t.Next-lowest, 1) - 1)
	if !beginsCompaction {
		return loss{
			setting: record.SetsCompactionLag.String(), message: "this change of compaction_lag deletes records", records: n, isBound: true,
			details: fmt.Sprintf(" of topic %q: those that compaction has spared so far", d.Name), fields: []any{"topic", d.Name, "records", n},
		}
	}
	return loss{
		setting: record.SetsKeys.String(), message: "this change of keys deletes records", records: n, isBound: true,
		details: fmt.Sprintf(` of topic %q: all but the newest of each key. "history" keeps them`, d.Name),
		fields:  []any{"topic", d.Name, "records", n},
	}
}
