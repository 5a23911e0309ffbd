package read

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/largerecord"
	"github.com/logd-io/logd/internal/wire/record"
)

// largestPart returns the size of the largest part that the call may meet above 1 MiB, or 0.
func (q *readCall) largestPart() int { return q.s.Catalog.LargestPart(q.name) }

// isLarge reports whether a batch is a large record. A batch of many tiny records can exceed 1 MiB too, once they are
// erased, but every proxy takes that.
func isLarge(b record.Batch) bool { return b.Count == 1 && record.IsLarge(len(b.Records)) }

// withLargeAlone returns what precedes the first large record, or else that record alone. It refuses a record for which the
// proxy has no memory. No frame has a large record.
func (q *readCall) withLargeAlone(ctx context.Context, pieces []catalog.Piece) ([]catalog.Piece, error) {
	for n, p := range pieces {
		switch i := slices.IndexFunc(p.Batches, isLarge); {
		case i > 0:
			return append(pieces[:n], catalog.Piece{Batches: p.Batches[:i]}), nil
		case i == 0 && n > 0:
			return pieces[:n], nil
		case i == 0:
			large := p.Batches[:1]
			return []catalog.Piece{{Batches: large}}, largerecord.Check(largerecord.Limit(ctx), q.name, large[0].First, len(large[0].Records))
		}
	}
	return pieces, nil
}

// checkLargePage refuses a page with a large record, unless the caller is a client, or a proxy with memory for the page.
func (k *keyCall) checkLargePage(ctx context.Context) error {
	i := slices.IndexFunc(k.page.Records, isLarge)
	if i < 0 || !k.isProxy {
		return nil
	}
	return largerecord.Check(largerecord.Limit(ctx), k.name, k.page.Records[i].First, recordBytes(k.page.Records))
}
