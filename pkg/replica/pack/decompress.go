package pack

// decoderSlack is the spare capacity that lets the decoder copy in whole words.
const decoderSlack = 16

// decompress fills raw with the contents of a frame, which must have exactly that size. It may overwrite decoderSlack
// bytes of raw's spare capacity.
func (s *Store) decompress(raw, frame []byte) error {
	decoder, err := s.decoder()
	if err != nil {
		return err
	}
	out, err := decoder.DecodeAll(frame, raw[:0:min(cap(raw), len(raw)+decoderSlack)])
	if err != nil {
		return err
	}
	if len(out) != len(raw) {
		return errMalformed
	}
	if len(out) > 0 && &out[0] != &raw[0] { // the library does not promise to use the memory that it is given
		copy(raw, out)
	}
	return nil
}

// unpack decodes the stored bytes of a chunk into raw, which has the length k.Raw, and appends its batches to dst. Any
// error means that the chunk is corrupt. It is safe for concurrent use.
func (s *Store) unpack(dst []Batch, raw []byte, k *Chunk, stored []byte) ([]Batch, error) {
	if err := s.decompressChunk(raw, k, stored); err != nil {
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

// decompressChunk decodes the frames of a split chunk one by one. So a verification proves that the second is complete
// without the first, as a client needs it.
func (s *Store) decompressChunk(raw []byte, k *Chunk, stored []byte) error {
	if !k.IsSplit() {
		return s.decompress(raw, stored)
	}
	headers, records, err := k.splitFrames(stored)
	if err != nil {
		return err
	}
	if err := s.decompress(raw[:k.Headers], headers); err != nil {
		return err
	}
	return s.decompress(raw[k.Headers:], records)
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
