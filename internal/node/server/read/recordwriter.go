package read

import (
	"cmp"
	"context"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// recordWriter encodes the ConsumeResponses for one read of a partition, and sends them in bursts.
type recordWriter struct {
	snd      *call.Sender
	call     *readCall
	respond  responder
	gathered burst.Builder
	frames   frameTally // of the last response
}

// send sends all records, frames and holes of the read.
func (o *recordWriter) send(ctx context.Context, pieces []catalog.Piece) error {
	for _, p := range pieces {
		if p.Frame != nil {
			if err := o.addFrame(ctx, p.Frame); err != nil {
				return err
			}
			continue
		}
		if !o.frames.isEmpty() {
			o.endResponse()
		}
		for _, b := range p.Batches {
			if err := o.addBatch(ctx, b); err != nil {
				return err
			}
		}
	}
	return o.flush(ctx)
}

func (o *recordWriter) addBatch(ctx context.Context, b record.Batch) error {
	if b.IsHole() && !o.call.withHoles {
		return nil
	}
	respond := o.respond
	if respond.beginBatch != nil {
		respond.beginBatch(b)
	}
	if b.IsHole() {
		size := record.MaxOffsetField + respond.extra
		if err := o.makeSpace(ctx, size); err != nil {
			return err
		}
		o.gathered.Add(size, func(to []byte) []byte { return respond.finish(record.AppendHoleResponse(to, b.Next()), b.Next()) })
		return nil
	}
	times := o.call.timesOf(b)
	for off, records := b.First, b.Records; off < b.Next(); off++ {
		rec, rest, err := record.Cut(records)
		if err != nil {
			flushErr := o.flush(ctx) // the records before the corrupt one are intact
			return cmp.Or(flushErr, err)
		}
		size := times.ConsumeResponseSize(len(rec), off) + respond.extra
		if err := o.makeSpace(ctx, size); err != nil {
			return err
		}
		if o.call.withBatches {
			o.gathered.Join(size, func(to []byte) []byte { return respond.finish(times.AppendBatchedRecord(to, rec, off), off+1) })
		} else {
			o.gathered.Add(size, func(to []byte) []byte { return respond.finish(times.AppendConsumeResponse(to, rec, off), off+1) })
		}
		records = rest
	}
	return nil
}

func (o *recordWriter) addFrame(ctx context.Context, f *catalog.Frame) error {
	if !o.frames.canJoin(f) {
		o.endResponse()
	}
	head := consumedFrameHead(f)
	size := len(head) + len(f.Data) + o.respond.extra
	if err := o.makeSpace(ctx, size); err != nil {
		return err
	}
	o.gathered.Join(size, func(to []byte) []byte { return o.respond.finish(append(append(to, head...), f.Data...), f.Next()) })
	o.frames.add(f)
	return nil
}

// endResponse makes the next record or frame begin another response.
func (o *recordWriter) endResponse() {
	o.gathered.EndJoin()
	o.frames = frameTally{}
}

// makeSpace sends what is gathered, unless so many bytes still fit into that burst.
func (o *recordWriter) makeSpace(ctx context.Context, size int) error {
	if o.call.withBatches && o.gathered.HasRoomToJoin(size) || !o.call.withBatches && o.gathered.HasRoomFor(size) {
		return nil
	}
	return o.flush(ctx)
}

func (o *recordWriter) flush(ctx context.Context) error {
	o.endResponse()
	if err := o.gathered.Flush(ctx, o.snd.Send); err != nil {
		return err
	}
	return context.Cause(ctx)
}
