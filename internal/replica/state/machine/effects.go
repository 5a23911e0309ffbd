package machine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxEffects bounds each kind of effect, so that the list fits into one response.
const maxEffects = 500

// EffectsOfSwitch tells an operator where the newest format has other rules for the present topics and consumers. It returns a
// sentence for each, with the step to take. hasLimits says that the cluster has retention limits.
//
// Format 7 has the rules of format 6. Formats before 5 get no list: the upgrade page describes their migration.
func (m *Machine) EffectsOfSwitch(hasLimits bool) []string {
	if m.Format() != entry.Format5 {
		return nil
	}
	s := m.topics
	// These are sets, since the partitions of a topic give the same sentence.
	holding, deleting := map[string]bool{}, map[string]bool{}
	for _, name := range s.queues {
		q, t := s.consumers.Get(name), s.byName(name.Topic)
		topic := record.BaseTopic(name.Topic)
		if hasLimits && !t.Config.HasOwnRetention() && q.FirstOpen() < t.Next {
			holding[fmt.Sprintf("The cluster's retain will spare the unfinished jobs of queue %q of topic %q. If it has no workers, delete it",
				q.Name, topic)] = true
		}
		if t.Keys.TombstoneEnd > 0 && len(s.queues.of(q.Topic)) > 1 {
			deleting[fmt.Sprintf("Topic %q has several queues, so a worker cannot delete a key as it finishes its job. "+
				"If its workers do that, give their queue -unique, and let them ack", topic)] = true
		}
	}
	for t := range m.Topics() {
		if hasLimits && !t.Config.HasOwnRetention() && t.EndsWithSchedule() && len(s.queues.of(t.Name)) == 0 {
			holding[fmt.Sprintf("The cluster's retain will spare the records of topic %q, whose scheduled jobs wait for a queue. "+
				"If none is to come, give the topic limits of its own", record.BaseTopic(t.Name))] = true
		}
	}
	return slices.Concat(listEffects(holding), listEffects(deleting))
}

// listEffects returns at most maxEffects sorted sentences, and one that counts the others.
func listEffects(set map[string]bool) []string {
	effects := slices.Sorted(maps.Keys(set))
	if len(effects) <= maxEffects {
		return effects
	}
	return append(effects[:maxEffects], fmt.Sprintf("%d more are like the last one", len(effects)-maxEffects))
}
