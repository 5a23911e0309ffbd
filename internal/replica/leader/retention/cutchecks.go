package retention

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// checkedEntries returns the entries that make some cuts, with the checks that topics with keys and partitions need (K4).
// Most cuts share one entry. A topic whose check raises doubts gets its own, since each may have a thousand of them.
func (e *Enforcer) checkedEntries(ctx context.Context, cuts []entry.Cut) (entries [][]byte, _ error) {
	var shared []entry.Cut
	byTopic := make(map[string][]entry.Cut)
	for _, cut := range cuts {
		t, err := e.cfg.Catalog.FindID(cut.Topic)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
		case err != nil:
			return nil, err
		case pinsJobs(&t):
			data, err := e.pinningEntry(ctx, t, cut)
			if err != nil {
				return nil, err
			}
			if data != nil {
				entries = append(entries, data)
			}
		case t.HasPartitionedKeys():
			cut.Floor = min(cut.Floor, t.Position)
			base := record.BaseTopic(t.Name)
			byTopic[base] = append(byTopic[base], cut)
		default:
			shared = append(shared, cut)
		}
	}
	var sharedChecks []entry.CutCheck
	until := time.Now().Add(catalog.IndexPatience)
	for _, base := range slices.Sorted(maps.Keys(byTopic)) {
		floors := make(map[uint64]record.Position)
		for _, cut := range byTopic[base] {
			floors[cut.Topic] = max(floors[cut.Topic], cut.Floor)
		}
		switch check, err := e.cfg.CheckCuts(ctx, base, floors, until); {
		case err != nil:
			return nil, err
		case check == nil: // the topic is deleted
		case len(check.Doubts) > 0:
			entries = append(entries, entry.CutCheckedTopics(byTopic[base], []entry.CutCheck{*check}))
		default:
			shared = append(shared, byTopic[base]...)
			sharedChecks = append(sharedChecks, *check)
		}
	}
	if len(shared) > 0 {
		entries = append(entries, entry.CutCheckedTopics(shared, sharedChecks))
	}
	return entries, nil
}

// besideSparedJobs returns the partitions of the topics with keys in which some partition spares jobs. That one keeps older records
// than the others. A common floor has no check, so it would make all those records doubtful.
func besideSparedJobs(c *catalog.Catalog) (partitions []catalog.Topic) {
	seen := make(map[string]bool)
	for _, id := range c.Keys.KeyedTopics() {
		t, err := c.FindID(id)
		base := record.BaseTopic(t.Name)
		if err != nil || !t.HasPartitionedKeys() || !t.SparesJobs() || seen[base] {
			continue
		}
		seen[base] = true
		rows, _ := c.Rows(base) // a topic that was deleted meanwhile has none
		partitions = append(partitions, rows...)
	}
	return partitions
}
