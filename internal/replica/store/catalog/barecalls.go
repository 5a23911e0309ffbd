package catalog

import (
	"context"
	"sync"

	"github.com/logd-io/logd/internal/wire/record"
)

// bareCalls holds the calls in progress that have the bare name of a topic with one partition.
type bareCalls struct {
	mu      sync.Mutex
	byTopic map[string]map[*context.CancelCauseFunc]struct{}
}

// WhileUnpartitioned returns a context that ends with a *PartitionedError as its cause once the topic with a bare name has
// several partitions. That may be at once, and is before any of their records is readable (KF10).
func (c *Catalog) WhileUnpartitioned(ctx context.Context, base string) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	c.bareCalls.add(base, &end)
	if c.Partitions(base) > 1 {
		end(&PartitionedError{base})
	}
	return ctx, func() {
		c.bareCalls.remove(base, &end)
		end(nil)
	}
}

func (b *bareCalls) add(base string, end *context.CancelCauseFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byTopic == nil {
		b.byTopic = make(map[string]map[*context.CancelCauseFunc]struct{})
	}
	if b.byTopic[base] == nil {
		b.byTopic[base] = make(map[*context.CancelCauseFunc]struct{})
	}
	b.byTopic[base][end] = struct{}{}
}

func (b *bareCalls) remove(base string, end *context.CancelCauseFunc) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.byTopic[base], end)
	if len(b.byTopic[base]) == 0 {
		delete(b.byTopic, base)
	}
}

// noteNewRow ends the calls that would miss the records of a new row.
func (b *bareCalls) noteNewRow(name string) {
	base, _, isPartition := record.SplitPartition(name)
	if !isPartition {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for end := range b.byTopic[base] {
		(*end)(&PartitionedError{base})
	}
	delete(b.byTopic, base)
}
