package topics

import (
	"cmp"
	"context"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// A preview of a trim, a purge or a rewind is a read of its own, and no flag of that call. A request that lost the flag
// would make the change.

// maxNamedConsumers is how many cursors, and how many queues, the preview of a trim names.
const maxNamedConsumers = 100

// previewMove says what a move does in the rows that a name covers.
func (s *Service) previewMove(ctx context.Context, name string, rows []catalog.Topic, move *logv1.MoveRequest) (*logv1.MovePreview, error) {
	if err := s.checkMove(ctx, name, rows, move); err != nil {
		return nil, err
	}
	offsets, err := s.locateAll(ctx, rows, move)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	p := &logv1.MovePreview{Offsets: make([]uint64, 1)}
	if record.BaseTopic(name) == name {
		_, last, _ := record.SplitPartition(rows[len(rows)-1].Name)
		p.Offsets = make([]uint64, last+1) // dead letters may lack some partitions
	}
	for i, t := range rows {
		_, partition, _ := record.SplitPartition(t.Name)
		p.Offsets[min(partition, len(p.Offsets)-1)] = uint64(offsets[i])
		if move.GetWithoutCounts() {
			continue
		}
		extent, _ := s.Catalog.Space.Extent(t) // after an error, the estimate serves
		c := moveCount{catalog: s.Catalog, preview: p, topic: t, lowest: extent.Lowest, to: offsets[i]}
		c.add(ctx, move)
	}
	return p, nil
}

// checkMove refuses a move that no offset would make possible.
func (s *Service) checkMove(ctx context.Context, name string, rows []catalog.Topic, move *logv1.MoveRequest) error {
	queue := cmp.Or(move.GetRewindQueue(), move.GetPurgeQueue())
	hasQueue := func(t catalog.Topic) bool { return queueOf(s.Catalog, t, queue) != nil }
	switch {
	case move.GetTrim():
		return s.checkRemoval(ctx, name, "a trim")
	case move.GetRewindCursor() != "":
		return nil
	case queue == "":
		return apierr.Invalid{Field: "preview", Why: "set trim, or name the cursor or the queue"}
	case !slices.ContainsFunc(rows, hasQueue):
		return apierr.QueueNotFound{Topic: name, Queue: queue}
	}
	return nil
}

// queueOf returns a queue of one partition, or nil.
func queueOf(c *catalog.Catalog, t catalog.Topic, name string) *machine.Consumer {
	for _, q := range c.Consumers.QueuesOf(t.Name) {
		if q.Name == name {
			return q
		}
	}
	return nil
}

// moveCount adds what a move does in one partition to a preview.
type moveCount struct {
	catalog    *catalog.Catalog
	preview    *logv1.MovePreview
	topic      catalog.Topic
	lowest, to record.Offset // pinned jobs lie below lowest
}

func (c *moveCount) add(ctx context.Context, move *logv1.MoveRequest) {
	p := c.preview
	if move.GetTrim() {
		c.addTrim(ctx)
		return
	}
	if name := move.GetRewindCursor(); name != "" {
		from := c.lowest // where a reader would create it
		if cursor := c.catalog.Consumers.Cursor(c.topic.Name, name); cursor != nil {
			from = cursor.Next
		}
		p.Lost += c.records(ctx, from, c.to)
		p.Repeated += c.records(ctx, c.to, from)
		return
	}
	q := queueOf(c.catalog, c.topic, cmp.Or(move.GetRewindQueue(), move.GetPurgeQueue()))
	if q == nil { // its workers would create it at the lowest offset
		p.Lost += c.records(ctx, c.lowest, c.to)
		return
	}
	q = q.Frozen() // the counts must not overlap
	p.Lost += c.unfinishedJobs(ctx, q)
	if move.GetRewindQueue() != "" {
		from := max(c.to, c.lowest)
		again := c.records(ctx, from, c.topic.Next)
		p.Repeated += again - min(c.unfinished(q, from, c.topic.Next), again)
		p.PinnedJobs += c.unfinished(q, c.to, c.lowest)
		p.DeadJobs += countDead(q, c.topic.Next)
	}
}

func (c *moveCount) addTrim(ctx context.Context) {
	p := c.preview
	p.Lost += c.records(ctx, c.lowest, c.to)
	for _, consumer := range c.catalog.Consumers.Of(c.topic.Name) {
		names, from := &p.Cursors, c.lowest
		if consumer.Queue {
			names, from = &p.Queues, c.firstJob()
			p.PinnedJobs += c.unfinished(consumer, from, min(c.to, c.lowest))
			p.DeadJobs += countDead(consumer, c.to)
		}
		if i, isNamed := slices.BinarySearch(*names, consumer.Name); !isNamed && c.unfinished(consumer, from, c.to) > 0 {
			*names = slices.Insert(*names, i, consumer.Name)[:min(len(*names)+1, maxNamedConsumers)]
		}
	}
}

// firstJob returns the lowest offset that a queue can read.
func (c *moveCount) firstJob() record.Offset {
	if c.topic.HasPins() {
		return c.topic.Pins.From
	}
	return c.lowest
}

// unfinishedJobs counts the unfinished jobs of a queue below the move's offset.
func (c *moveCount) unfinishedJobs(ctx context.Context, q *machine.Consumer) uint64 {
	// A queue knows the jobs that it has reached. The later offsets may be holes.
	reached := c.to
	if q.Jobs != nil {
		reached = min(max(q.Jobs.Summary().Next, c.lowest), c.to)
	}
	c.preview.AtMost = c.preview.AtMost || c.topic.ReadEnd() < reached // a purge spares the records that are still open then
	return c.unfinished(q, c.firstJob(), reached) + c.records(ctx, reached, c.to)
}

// records counts the readable records in [from, to).
func (c *moveCount) records(ctx context.Context, from, to record.Offset) uint64 {
	count, isBound := c.catalog.Records.Count(ctx, c.topic, max(from, c.lowest), to)
	c.preview.AtMost = c.preview.AtMost || isBound
	return count
}

func (c *moveCount) unfinished(consumer *machine.Consumer, from, to record.Offset) uint64 {
	if from >= to {
		return 0
	}
	return c.catalog.Consumers.CountUnfinished(&c.topic, consumer, manifest.Range{From: from, To: to})
}

// countDead counts the dead jobs of a queue below an offset.
func countDead(q *machine.Consumer, before record.Offset) (count uint64) {
	if q.Jobs == nil {
		return 0
	}
	for j := range q.Jobs.Clone().Rows(jobs.Dead, 0) { // the original would stay locked
		if j.Offset >= before {
			break
		}
		count += uint64(min(j.End(), before) - j.Offset)
	}
	return count
}
