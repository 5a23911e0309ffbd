package testutil

import "google.golang.org/protobuf/encoding/protowire"

// Batch encodes records as a batch holds them: each record is prefixed with its length.
func Batch[T string | []byte](records ...T) (batch []byte) {
	for _, r := range records {
		batch = protowire.AppendBytes(batch, []byte(r))
	}
	return batch
}

// Records returns the records of a batch, or false if the batch is malformed.
func Records[T string | []byte](batch []byte) (records []T, ok bool) {
	for len(batch) > 0 {
		r, n := protowire.ConsumeBytes(batch)
		if n < 0 {
			return nil, false
		}
		records = append(records, T(r))
		batch = batch[n:]
	}
	return records, true
}
