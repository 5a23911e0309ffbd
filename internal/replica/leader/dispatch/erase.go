package dispatch

import (
	"context"
	"math"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// DropDeleted frees the rows of deleted or compacted records before Sweep would. Their errors may quote those records, and must not reach
// the checkpoint that ends a purge.
func (d *Dispatcher) DropDeleted(ctx context.Context) error {
	t := d.current.Load()
	for c := range d.topics.Consumers.From(record.Consumer{Queue: true}) {
		if c.JobRows == 0 {
			continue
		}
		if t == nil {
			return d.raft.Refusal()
		}
		if topic, err := d.topics.Find(c.Topic); err == nil {
			if _, err := d.topics.Records.Lowest(topic.WithPins()); pack.InBucket(err) != nil { // skipDeleted cannot wait for it
				return err
			}
		}
		// An entry drops a limited number of rows (M1), so one Skip may leave errors that quote deleted records.
		for hasMore := true; hasMore; {
			rows := c.Jobs.Summary().Rows
			r, err := t.propose(c.Consumer, c.Epoch, func(r *round) { r.skipDeleted() })
			if err != nil || len(r.marks) == 0 { // the queue may be gone, or belong to a mirror
				break
			}
			if err := r.await(ctx); err != nil {
				return err
			}
			hasMore = c.Jobs.Summary().Rows < rows
		}
		if _, err := pack.Await(ctx, pack.MaxWait, func() (int, error) { return t.dropCompacted(ctx, c, math.MaxInt) }); err != nil {
			return err
		}
	}
	return nil
}
