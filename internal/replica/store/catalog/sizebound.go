package catalog

import (
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// MostBytesFrom is BytesFrom, but needs no bucket. If the position lies in an evicted chunk, the result is an upper bound:
// all that was appended to t from the beginning of that chunk on.
func (sp *Space) MostBytesFrom(t Topic, position record.Position) (uint64, error) {
	bytes, err := sp.BytesFrom(t.with(pack.NoRequest), position)
	if k := evictedChunk(err); k != nil {
		return t.Bytes - min(k.BytesBefore, t.Bytes), nil
	}
	return bytes, err
}
