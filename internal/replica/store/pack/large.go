package pack

import "github.com/logd-io/logd/internal/wire/record"

// A record above 1 MiB gets a chunk of its own. So a read of its small neighbours does not decompress 8 MiB, and the index
// tells a reader the record's size before it takes any memory.

// isLarge reports whether b is a large record. Placeholders can take a batch of tiny records above 1 MiB too.
func (b *Batch) isLarge() bool { return b.Count == 1 && record.IsLarge(len(b.Records)) }

// IsLarge reports whether k is the chunk of a record above 1 MiB.
func (k *Chunk) IsLarge() bool { return k.Count == 1 && record.IsLarge(int(k.recordBytes())) }

// outline returns what the index knows of the only batch in a large chunk.
func (k *Chunk) outline() *Batch {
	return &Batch{
		Batch: record.Batch{First: k.First, Position: k.Position, Count: 1, Timestamp: k.Newest},
		Topic: k.Topic, BytesBefore: k.BytesBefore,
	}
}

// sealAlone passes b to a pipeline as a chunk, and returns the chunk's size before compression. The caller first seals
// its own draft, which has the earlier offsets. That draft is not used here, since it would keep a large record's memory.
func sealAlone(b *Batch, p *pipeline[outputChunk]) int64 {
	var alone draft
	alone.add(b)
	if b.Compressed != nil {
		return alone.sealWith(b.Compressed, p)
	}
	return alone.seal(p)
}
