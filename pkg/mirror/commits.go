package mirror

import (
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// fitCursors removes what a target below format 4 cannot store. A group's offset remains as a plain cursor, if its name allows.
func fitCursors(all map[record.Consumer]*consumer) {
	for name, c := range all {
		c.Committed = entry.Committed{}
		if !name.Queue && entry.NameExtension(name.Name) != "" {
			delete(all, name)
		}
	}
}

// droppedCursor describes something that fitCursors removes from a topic, or returns "".
func (p *pair) droppedCursor() string {
	all, _ := decodeConsumers(p.source) // changesOf reports the error
	var lacksCommit string
	for _, name := range slices.SortedFunc(maps.Keys(all), record.Consumer.Compare) {
		switch {
		case !name.Queue && entry.NameExtension(name.Name) != "":
			return fmt.Sprintf("topic %q: its copy lacks cursor %q, whose name needs format 4: %s", p.name, name.Name, upgradeAdvice)
		case !all[name].Committed.IsZero():
			lacksCommit = fmt.Sprintf("topic %q: the copy of cursor %q lacks its Kafka group, which needs format 4: %s", p.name, name.Name, upgradeAdvice)
		}
	}
	return lacksCommit
}
