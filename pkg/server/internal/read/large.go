package read

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/rpc/largerecord"
	"github.com/logd-io/logd/pkg/record"
)

// largestPart returns the size of the largest part that the call may meet above 1 MiB, or 0.
func (q *readCall) largestPart() int { return q.s.Catalog.LargestPart(q.name) }

// isLarge reports whether a batch is a large record. A batch of many tiny records can exceed 1 MiB too, once they are
// erased, but every proxy takes that.
func isLarge(b record.Batch) bool { return b.Count == 1 && record.IsLarge(len(b.Records)) }

// withLargeAlone returns the batches before the first large record, or else that record alone. It refuses a record for
// which the proxy has no memory.
func (q *readCall) withLargeAlone(ctx context.Context, batches []record.Batch) ([]record.Batch, error) {
	switch i := slices.IndexFunc(batches, isLarge); {
	case i < 0:
		return batches, nil
	case i > 0:
		return batches[:i], nil
	}
	return batches[:1], largerecord.Check(largerecord.Limit(ctx), q.name, batches[0].First, len(batches[0].Records))
}

// checkLargePage refuses a page with a large record, unless the caller is a client, or a proxy with memory for the page.
func (k *keyCall) checkLargePage(ctx context.Context) error {
	i := slices.IndexFunc(k.page.Records, isLarge)
	if i < 0 || !k.failsOver {
		return nil
	}
	return largerecord.Check(largerecord.Limit(ctx), k.name, k.page.Records[i].First, recordBytes(k.page.Records))
}
