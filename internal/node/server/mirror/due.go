package mirror

import (
	"bytes"
	"encoding/binary"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// storeCopy is record.StoreBatch for a copied batch. Its records keep their due times, tombstones their marks, and
// placeholders get no timestamp. The exception is a batch without an index, which is from an older source or mirror.
func storeCopy(b *nodev1.MirrorBatch) ([]byte, error) {
	if len(b.GetRecords()) == 0 { // a hole
		return nil, nil
	}
	stored, err := record.StoreBatch(b.GetRecords(), b.GetCount(), record.MaxLargePart, b.GetTimestamp())
	if err != nil || b.GetIndex() == 0 || bytes.Equal(stored, b.GetRecords()) {
		return stored, err
	}
	out := make([]byte, 0, len(b.GetRecords()))
	for originals := b.GetRecords(); len(originals) > 0; {
		var original, rec []byte
		original, originals, _ = record.Cut(originals) // StoreBatch has checked both
		rec, stored, _ = record.Cut(stored)
		_, rest := record.CutDue(original)
		if record.IsPlaceholder(rest) {
			rec = rest
		} else if record.IsTombstone(original) {
			rec, rest = original, original
		}
		due := original[:len(original)-len(rest)]
		out = append(append(binary.AppendUvarint(out, uint64(len(due)+len(rec))), due...), rec...)
	}
	return out, nil
}
