package produce

import (
	"slices"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
)

// scratch has the stored records of a large write until the replica has copied them (I40). The zero value allocates
// them instead. If a write is never submitted, the garbage collector frees its scratch.
type scratch struct{ pooled *[]byte }

func newScratch(parts []record.Part) scratch {
	if partBytes(parts) < replica.BorrowBytes {
		return scratch{}
	}
	size := 0
	for i := range parts {
		size += record.StoredBytes(parts[i].Records, parts[i].Count)
	}
	pooled := buffers.Pool.Get(size)
	*pooled = (*pooled)[:0]
	return scratch{pooled}
}

func (s scratch) isPooled() bool { return s.pooled != nil }

// store returns the records of p as record.StoreBatch does.
func (s scratch) store(p *record.Part, limit int, now int64) ([]byte, error) {
	if !s.isPooled() {
		return record.StoreBatch(p.Records, p.Count, limit, now)
	}
	begin := len(*s.pooled)
	all, err := record.AppendStoredBatch(*s.pooled, p.Records, p.Count, limit, now)
	if err != nil {
		return nil, err
	}
	*s.pooled = all
	// With spare capacity, an append to this part would overwrite the next.
	return slices.Clip(all[begin:]), nil
}

// release takes the records from the parts, and returns their memory to the pool.
func (s scratch) release(parts []record.Part) {
	if !s.isPooled() {
		return
	}
	for i := range parts {
		parts[i].Records = nil
	}
	buffers.Pool.Put(s.pooled)
}
