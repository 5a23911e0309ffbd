package mirror

import (
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// needsExtendedName reports whether a target below format 4 cannot store the name of a consumer or its topic.
func needsExtendedName(c record.Consumer) bool {
	return (&entry.Progress{Consumer: c}).Extension() != ""
}

// fitConsumers removes what a target below format 4 cannot store. A group's offset remains as a plain cursor, if its name allows.
func fitConsumers(all map[record.Consumer]*consumer) {
	for name, c := range all {
		c.Committed = entry.Committed{}
		if needsExtendedName(name) {
			delete(all, name)
		}
	}
}

// fitDone removes a done whose consumer the target cannot store. A batch without an index makes the target doubt the link (R4).
func (c *comparison) fitDone(b *nodev1.MirrorBatch) {
	if c.storesExtensions() || len(b.GetDone()) == 0 {
		return
	}
	if done, err := entry.DecodeDone(b.GetDone()); err == nil && needsExtendedName(done.Consumer) { // the target reports the error
		b.Done = nil
		b.InputTopicId = 0
		b.Index = 0
	}
}

// droppedConsumer describes a cursor or a queue that fitConsumers removes from a topic, or returns "".
func (c *comparison) droppedConsumer(p *pair) string {
	if c.storesExtensions() {
		return ""
	}
	all, _ := decodeConsumers(p.source) // changesOf reports the error
	for _, name := range slices.SortedFunc(maps.Keys(all), record.Consumer.Compare) {
		if needsExtendedName(name) {
			return fmt.Sprintf("topic %q: its copy lacks %s %q, whose name needs format 4: %s", p.name, name.Kind(), name.Name, upgradeAdvice)
		}
	}
	return ""
}

// droppedCommit describes a commit that fitConsumers removes from a cursor, or returns "".
func (p *pair) droppedCommit() string {
	names := slices.Sorted(maps.Keys(p.source.GetCursorCommits()))
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("topic %q: the copy of cursor %q lacks its Kafka group, which needs format 4: %s", p.name, names[0], upgradeAdvice)
}
