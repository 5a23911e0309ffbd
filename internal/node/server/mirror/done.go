package mirror

import (
	"context"
	"errors"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxGenerations is how many announced generations a stream remembers. Announcing one again does no harm.
const maxGenerations = 1 << 15

// doneReader adds the dones to the batches of one stream.
type doneReader struct {
	catalog     *catalog.Catalog
	by          call.Caller
	patterns    entry.Patterns
	last        pack.Batch                 // a group sends its done once
	generations map[record.Consumer]uint64 // the ids of the announced generations
	cursors     sentCursors
}

// describe completes b from its stored form.
func (d *doneReader) describe(ctx context.Context, b *nodev1.MirrorBatch, stored *pack.Batch) error {
	b.Index = stored.Index
	if stored.Done == "" || stored.Done == d.last.Done && stored.Index == d.last.Index {
		return nil
	}
	g, err := catalog.GroupOf(stored)
	if err != nil || !d.patterns.Match(g.Done.Topic) {
		return err
	}
	done := *g.Done
	// A done reveals the progress of a consumer of another topic than the batch's.
	if err := permitMatch(d.by, done.Topic); err != nil {
		return err
	}
	t, c, err := d.catalog.Consumers.Input(ctx, done.Consumer, stored.Index)
	hasGeneration := c != nil && c.Run.ID != 0
	isInGeneration := hasGeneration && c.Run.ID == done.Epoch
	isCurrent := isInGeneration || c != nil && c.Epoch == done.Epoch
	switch {
	case errors.Is(err, catalog.ErrNotFound):
	case err != nil:
		return err
	case g.IsCopied && g.InputID != t.Origin.ID:
		// The done was for another origin. With this topic's id, it would finish an unrelated record in the target.
	case isCurrent:
		b.InputTopicId = t.ID
	default:
		b.InputTopicId, err = d.inputID(t, &done, stored.Position)
		if err != nil {
			return err
		}
	}
	fitsQueue := isCurrent || c != nil && !hasGeneration
	if done.Queue && b.InputTopicId != 0 && fitsQueue {
		done.Epoch = c.Run.ID
		b.Run = d.announce(c, t.ID)
	}
	// The position in a copied done belongs to the first source, whose stream has completed it.
	if done.Through != 0 && b.InputTopicId != 0 && !g.IsCopied {
		if err := d.cursors.complete(d.catalog, &done, b.InputTopicId); err != nil {
			return err
		}
	}
	d.last = pack.Batch{Index: stored.Index, Done: stored.Done}
	b.Done = entry.EncodeDone(&done)
	return nil
}

// inputID returns the id of t, or 0 if a done at that position was for an earlier topic of its name. An input precedes its done.
func (d *doneReader) inputID(t catalog.Topic, done *record.Mark, position record.Position) (uint64, error) {
	end, err := d.catalog.Records.OffsetFrom(t, position)
	if err != nil {
		return 0, err
	}
	// A queue's done names its record, and a cursor's the offset after it.
	if done.Offset > end || done.Queue && done.Offset == end {
		return 0, nil
	}
	return t.ID, nil
}

// announce returns the queue as its generation began, or nil if the stream has sent that.
func (d *doneReader) announce(c *machine.Consumer, topicID uint64) []byte {
	if id, ok := d.generations[c.Consumer]; ok && id == c.Run.ID {
		return nil
	}
	if len(d.generations) == maxGenerations {
		clear(d.generations)
	}
	d.generations[c.Consumer] = c.Run.ID
	k := entry.CopiedConsumer{SourceID: topicID, Progress: entry.Progress{Consumer: c.Consumer, Next: c.Run.First, QueueConfig: c.QueueConfig}}
	k.Run = c.Run
	k.LastTick = c.LastTick
	k.TickEnd = c.TickEnd
	return k.Encode()
}
