package replica

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// Erase replaces records by placeholders, and starts a purge of everything that is deleted so far. It works only on the leader,
// also on a low disk, and switches to format 3. A member has finished the purge once its packer.Status reaches the result.
func (r *Replica) Erase(ctx context.Context, topic string, erase manifest.Erase) (purge uint64, _ error) {
	if n := len(erase.Ranges); n > manifest.MaxRanges {
		return 0, &record.InvalidError{Field: "offsets", Why: fmt.Sprintf("%d ranges exceed the limit of %d; split the call", n, manifest.MaxRanges)}
	}
	if err := r.Upgrade(ctx); err != nil {
		return 0, err
	}
	e, err := r.writableEngine()
	if err != nil {
		return 0, err
	}
	v, err := e.control(ctx, entry.Erase(&erase), "erase")
	if err != nil {
		return 0, err
	}
	return r.topics.View().Urgent, batcher.Refusal(topic, v)
}
