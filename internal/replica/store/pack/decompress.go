package pack

import "github.com/logd-io/logd/internal/base/compressed"

// unpack decodes the stored bytes of a chunk into raw, which has the length k.Raw, and appends its batches to dst. Any
// error means that the chunk is corrupt. It may overwrite compressed.Slack bytes after raw.
func (k *Chunk) unpack(dst []Batch, raw, stored []byte) ([]Batch, error) {
	if err := k.decompress(raw, stored); err != nil {
		return nil, err
	}
	all, span, err := decodeChunk(dst, raw)
	if err != nil {
		return nil, err
	}
	// A frame of another pack has a valid checksum too. Only the index shows that it has the wrong records.
	if span != k.Span {
		return nil, errMalformed
	}
	if k.IsSplit() && !areOnlyRecords(all[len(dst):], k.recordBytes()) {
		return nil, errMalformed
	}
	return all, nil
}

// decompress decodes the frames of a split chunk one by one. So a verification proves that the second is complete
// without the first, as a client needs it.
func (k *Chunk) decompress(raw, stored []byte) error {
	if !k.IsSplit() {
		return compressed.Decode(raw, stored)
	}
	headers, records, err := k.splitFrames(stored)
	if err != nil {
		return err
	}
	if err := compressed.Decode(raw[:k.Headers], headers); err != nil {
		return err
	}
	return compressed.Decode(raw[k.Headers:], records)
}

// areOnlyRecords reports whether the batches have no hole, and exactly that many bytes of records. The records end a
// chunk, so the last frame of that size then has all of them, and no byte of a header.
func areOnlyRecords(batches []Batch, size int64) bool {
	for i := range batches {
		if batches[i].IsHole() {
			return false
		}
		size -= int64(len(batches[i].Records))
	}
	return size == 0
}
