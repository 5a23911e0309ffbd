package backup

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// A nightly backup may meet a logd topic restore that takes hours. Refusing it would leave all other topics without a backup.
// So it goes on without the unfinished topic, and names that.

// withoutPartlyRestored returns the topics and consumers of a moment, except what unfinished restores have copied.
func withoutPartlyRestored(m catalog.Moment) ([]catalog.Topic, []*machine.Consumer) {
	isLeftOut := map[string]bool{}
	for i := range m.Topics {
		if m.Topics[i].IsPartlyRestored(m.Links) {
			isLeftOut[m.Topics[i].Name] = true
		}
	}
	topics := slices.DeleteFunc(m.Topics, func(t catalog.Topic) bool { return isLeftOut[t.Name] })
	consumers := slices.DeleteFunc(m.Consumers, func(c *machine.Consumer) bool { return isLeftOut[c.Topic] })
	return topics, consumers
}

// missingRestores returns the names of the unfinished restores that the sorted topics lack. A topic that is about to be replaced is
// still there.
func missingRestores(links []machine.Link, topics []catalog.Topic) (names []string) {
	for _, l := range links {
		if !l.IsRestore || l.State != entry.Follow {
			continue
		}
		if _, exists := findTopic(topics, l.Patterns[0]); !exists {
			names = append(names, l.Patterns[0])
		}
	}
	return names
}
