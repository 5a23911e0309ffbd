package dispatch

import (
	"context"

	"github.com/logd-io/logd/pkg/record"
)

// DropDeleted frees the rows of deleted records before Sweep would. Their errors may quote those records, and must not reach
// the checkpoint that ends a purge.
func (d *Dispatcher) DropDeleted(ctx context.Context) error {
	t := d.current.Load()
	for c := range d.topics.ConsumersFrom(record.Consumer{Queue: true}) {
		for hasMore := c.JobRows > 0; hasMore; {
			if t == nil {
				return d.raft.Refusal()
			}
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
	}
	return nil
}
