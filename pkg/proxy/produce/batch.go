package produce

import (
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/rpc/buffers"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

// batch holds records with consecutive sequence numbers. A batch is frozen from the time it is first sent until it has
// an outcome or no client waits for it: its bytes stay the same, and it is resent unchanged. Only a batch with a
// request id may get new sequence numbers, because the log recognises it by that id.
//
//	AppendRequest = head (all fields but the records, then field 5's tag and length) | records
//	AppendRequest = head (all fields but the parts) | parts
type batch struct {
	// Set once, by the sender that builds it.
	records     mem.Buffer // count times {uvarint length, record}, or the encoded parts
	parts       []part     // nil unless the appender is of the kind inParts
	key         record.Key // the key of the request id; zero without one
	traceparent []byte     // the traceparent; empty: it is not traced
	span        trace.Span // started by that sender too; ended under the appender's mu; nil: none

	// Guarded by the appender's mu.
	head          mem.Buffer
	ops           []*op // in the order of the queue; nil where the client knows the outcome already
	first         uint64
	count         uint32
	sincePosition record.Position // a position that the log had reached before the first attempt
	bytes         int             // the size of the records
	built         bool            // head and records are set
	sent          bool            // on the open stream
	inDoubt       bool            // an attempt ended without an outcome, so it may be appended
	sentAt        int64           // when it was last sent; until the first send, when it was created
	// kept counts the bytes of the records whose clients already have an answer. These bytes count against the
	// limiter's bounds for as long as the batch exists. keptOfStreams is the share of them that came from
	// ProduceStreams.
	kept, keptOfStreams load
}

// message returns the encoded batch for one send. The message holds its own buffer references, so it can outlive the
// batch. The appender's mu is held.
func (b *batch) message() *relay.EncodedMessage {
	b.head.Ref()
	b.records.Ref()
	return &relay.EncodedMessage{Data: mem.BufferSlice{b.head, b.records}}
}

func (b *batch) free() {
	if b.head != nil {
		b.head.Free()
		b.records.Free()
	}
	b.head, b.records = nil, nil
}

// build copies the ops' records into one buffer and releases the ops' buffers. Otherwise gRPC's message would have two
// pieces per record, and each small record would hold on to a whole buffer until its outcome is known. The ops are in
// flight, so no other goroutine touches their records or buffers.
func (b *batch) build(producer [16]byte, epoch uint32) {
	if b.parts != nil {
		b.buildParts()
	} else {
		b.buildRecords()
	}
	b.encodeHead(producer, epoch)
}

func (b *batch) buildRecords() {
	recs := buffers.Pool.Get(b.bytes)
	out := (*recs)[:0]
	for _, o := range b.ops {
		out = record.AppendToBatch(out, o.rec)
		if o.keyed {
			b.key = o.key
		}
		o.release()
	}
	*recs = out
	b.records = mem.NewBuffer(recs, &buffers.Pool)
}

// encodeHead encodes the head of b, with its producer, epoch and sequence number.
func (b *batch) encodeHead(producer [16]byte, epoch uint32) {
	if b.head != nil {
		b.head.Free()
	}
	head := record.AppendRequest{
		Producer: producer, Epoch: epoch, FirstSequence: b.first, Count: b.count, Key: b.key, Traceparent: b.traceparent,
	}
	if b.parts != nil {
		b.head = mem.SliceBuffer(head.HeadOfParts())
		return
	}
	b.head = mem.SliceBuffer(head.Head(b.bytes))
}

// restoreRecords gives the ops their records back, as slices of the batch's buffer.
func (b *batch) restoreRecords() {
	if b.parts != nil {
		for _, o := range b.ops {
			if o != nil {
				b.restoreOp(o)
			}
		}
		return
	}
	rest := b.records.ReadOnlyData()
	for _, o := range b.ops {
		var rec []byte
		rec, rest = mustCut(rest)
		if o != nil {
			b.records.Ref()
			o.buf, o.rec = b.records, rec
		}
	}
}

// mustCut is record.Cut for records that build has written.
func mustCut(records []byte) (rec, rest []byte) {
	rec, rest, err := record.Cut(records)
	if err != nil {
		panic("produce: the proxy built a malformed batch")
	}
	return rec, rest
}

// isAcknowledgedBy returns whether r is about this batch.
func (b *batch) isAcknowledgedBy(r *nodev1.AppendResponse) bool {
	return b.sent && r.GetFirstSequence() == b.first && r.GetCount() == b.count && len(r.GetParts()) == len(b.parts)
}
