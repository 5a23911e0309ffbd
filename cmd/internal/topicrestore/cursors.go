package topicrestore

import (
	"context"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
)

// keepNewerCursors adds the present cursors that the source lacks to an imported topic with keys, at its start. The promotion can then
// stop them like the others (U7). Otherwise their readers would create them anew, and keep the lost values unnoticed.
func (j *job) keepNewerCursors(ctx context.Context, present *description) error {
	imported, err := j.imported(ctx)
	if err != nil {
		return err
	}
	for _, t := range imported.GetTopics() {
		base, partition, _ := record.SplitPartition(t.GetName())
		if base != j.name() || apiconf.FromNode(t).Keys == record.NoKeys {
			continue
		}
		names, err := newerCursors(present.row(t.GetName()), t)
		if err != nil {
			return err
		}
		for _, name := range names {
			err := j.node.calls.call(ctx, func(ctx context.Context) error {
				_, err := j.node.calls.leader.Topic(record.PartitionName(base, partition)).Cursor(name).RewindTo(ctx, client.Bound{})
				return err
			})
			if err != nil {
				return fmt.Errorf("add cursor %q to the private node: %w", name, err)
			}
		}
	}
	return nil
}

// newerCursors returns the cursors that only the present partition has. It leaves out Kafka's groups, which have no error for a stop.
func newerCursors(present, imported *nodev1.MirrorTopic) (names []string, _ error) {
	all, err := consumersOf(present)
	if err != nil {
		return nil, err
	}
	saved, err := consumersOf(imported)
	for _, c := range all {
		_, isGroup := present.GetCursorCommits()[c.Name]
		isSaved := slices.ContainsFunc(saved, func(s entry.Progress) bool { return s.Name == c.Name && !s.Queue })
		if !c.Queue && !isGroup && !isSaved {
			names = append(names, c.Name)
		}
	}
	return names, err
}
