package produce

import (
	"fmt"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// A proxy may send a large part as a frame. This file gives such a part its records, so that every later step treats it like any
// other. It is also the only place where a node proves that the frame decodes: the log and the packs then copy it.

// maxDecodedMessage bounds a message of Node.Append with its frames decoded. No proxy puts more into one batch.
const maxDecodedMessage = 2 * entry.MaxBatchBytes

// decodedSize returns the size that a message would have without compression. It goes by what the parts declare, and refuses
// sizes that no batch may have, before any memory is spent on them.
func decodedSize(in []byte, parts []record.Part) (int, error) {
	limit := maxDecodedMessage
	if isKafkaBatch(parts) {
		limit = MaxKafkaMessage
	}
	size := len(in)
	if size > MaxMessage && !isKafkaBatch(parts) { // gRPC's limit is that for Kafka's batches
		return 0, apierr.Invalid{Field: "parts", IsTooLarge: true, Why: fmt.Sprintf("a batch of %d bytes exceeds the limit of %d; send smaller batches", size, MaxMessage)}
	}
	for i := range parts {
		o := parts[i].Offer
		if o == nil {
			continue
		}
		if o.Size > entry.MaxBatchBytes {
			return 0, frameError(i, fmt.Sprintf("it declares %d bytes, the limit is %d", o.Size, entry.MaxBatchBytes))
		}
		size += max(o.Size-len(o.Frame), 0)
		if size > limit {
			return 0, frameError(i, fmt.Sprintf("with it the batch has %d bytes, the limit is %d", size, limit))
		}
	}
	return size, nil
}

func frameError(part int, why string) error {
	return apierr.Invalid{Field: fmt.Sprintf("parts[%d].frame", part), Why: why + "; nothing of the batch was appended"}
}

// offers is the memory of a write's frames and their contents. If the write is never submitted, the garbage collector frees it.
type offers struct{ pooled *[]byte }

// decodeOffers sets the Records of the parts that have come as frames. decodedSize has accepted the parts.
func decodeOffers(parts []record.Part) (offers, error) {
	size := 0
	for i := range parts {
		if o := parts[i].Offer; o != nil {
			size += len(o.Frame) + o.Size
		}
	}
	if size == 0 {
		return offers{}, nil
	}
	pooled := buffers.Pool.Get(size + compressed.Slack)
	rest := *pooled
	for i := range parts {
		o := parts[i].Offer
		if o == nil {
			continue
		}
		// The frame outlives its message. It is copied first, so that the bytes that are checked are those that are stored.
		frameBytes := copy(rest, o.Frame)
		o.Frame = rest[:frameBytes:frameBytes]
		rest = rest[frameBytes:]
		if err := compressed.DecodeOffered(rest[:o.Size], o.Frame); err != nil {
			buffers.Pool.Put(pooled)
			return offers{}, frameError(i, err.Error())
		}
		o.Records = rest[:o.Size:o.Size]
		rest = rest[o.Size:]
		parts[i].Records = o.Records
	}
	return offers{pooled}, nil
}

// release takes the memory from the parts' offers, and returns it to the pool. They still say whether their frames were kept.
func (m offers) release(parts []record.Part) {
	if m.pooled == nil {
		return
	}
	for i := range parts {
		if o := parts[i].Offer; o != nil {
			*o = record.Offer{IsKept: o.IsKept}
		}
	}
	buffers.Pool.Put(m.pooled)
}
