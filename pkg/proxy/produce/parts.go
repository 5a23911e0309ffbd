package produce

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/rpc/buffers"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

// part is a part of a batch. Its Records are nil: they are in the batch's buffer.
type part struct {
	record.Part
	start, size int  // start and length of its records in that buffer; the start is set when the batch is built
	shared      bool // it takes the plain records of any client
}

// partLocation locates the records of an op within a batch with parts.
type partLocation struct {
	part          int    // index of the op's first part
	recordsBefore uint32 // number of records before the op in that part
	bytesBefore   int    // size of those records, in bytes
}

// canShare returns whether o may be in one part with other ops. The node judges a part as a whole,
// so o must have no reason of its own to be refused. mu is held.
func (a *appender) canShare(o *op) bool {
	return !o.keyed && !o.hasCondition() && o.group == nil && a.hasHeader && !a.isTooLarge(len(o.rec))
}

// assign gives o its place in b. It returns false if b would have too many parts.
func (b *batch) assign(o *op, shared bool) bool {
	i := -1
	if shared {
		i = b.sharedPart(o.topic)
	}
	if i >= 0 {
		p := &b.parts[i]
		o.location = partLocation{i, p.Count, p.size}
		p.Count++
		p.size += o.bytes()
		return true
	}
	if len(b.parts)+max(len(o.group), 1) > record.MaxParts {
		return false
	}
	o.location = partLocation{part: len(b.parts)}
	if o.group == nil {
		p := record.Part{Topic: o.topic, Count: 1, Expected: o.expected, Conditional: o.conditional, Done: o.input}
		b.parts = append(b.parts, part{Part: p, size: o.bytes(), shared: shared})
	}
	for _, p := range o.group {
		size := len(p.Records)
		p.Records = nil
		b.parts = append(b.parts, part{Part: p, size: size})
	}
	b.parts[o.location.part].Key = o.key
	return true
}

// sharedPart returns the index of the part that takes another plain record of topic, or -1. Only
// the topic's last part does, so that its records stay in order.
func (b *batch) sharedPart(topic string) int {
	i := len(b.parts) - 1
	for i >= 0 && b.parts[i].Topic != topic {
		i--
	}
	if i < 0 || !b.parts[i].shared {
		return -1
	}
	return i
}

// buildParts encodes the parts into b.records, and releases the ops' own records.
func (b *batch) buildParts() {
	size := b.bytes
	for i := range b.parts {
		size += record.MaxPartHead + len(b.parts[i].Topic)
		if b.parts[i].Done != nil {
			size += record.MaxDone
		}
	}
	buf := buffers.Pool.Get(size)
	out := (*buf)[:0]
	for i := range b.parts {
		p := &b.parts[i]
		out = record.AppendPartHead(out, &p.Part, p.size)
		p.start = len(out)
		out = out[:p.start+p.size] // the ops fill this room
	}
	for _, o := range b.ops {
		parts := b.parts[o.location.part:]
		if o.group == nil {
			record.AppendToBatch(out[:parts[0].start+o.location.bytesBefore], o.rec)
		}
		for i := range o.group {
			copy(out[parts[i].start:], o.group[i].Records)
		}
		o.release()
	}
	*buf = out
	b.records = mem.NewBuffer(buf, &buffers.Pool)
}

// restoreOp points o's records at their bytes in b. b must have parts.
func (b *batch) restoreOp(o *op) {
	b.records.Ref()
	o.buf = b.records
	data, parts := b.records.ReadOnlyData(), b.parts[o.location.part:]
	if o.group == nil {
		o.rec, _ = mustCut(data[parts[0].start+o.location.bytesBefore:])
	}
	for i := range o.group {
		o.group[i].Records = data[parts[i].start:][:parts[i].size]
	}
}

// refusalsOf returns the error of each part of r, or nil if the node has refused none.
func refusalsOf(r *nodev1.AppendResponse) (errs []error, _ error) {
	for i, p := range r.GetParts() {
		if len(p.GetError()) == 0 {
			continue
		}
		st, ok := relay.DecodeRefusal(p.GetError())
		if !ok {
			return nil, fmt.Errorf("the error of part %d is malformed", i)
		}
		if errs == nil {
			errs = make([]error, len(r.GetParts()))
		}
		errs[i] = relay.Refusal(st.Err())
	}
	return errs, nil
}

// settleParts gives the ops of b the outcomes of their parts. errs is the result of refusalsOf(r). mu is held.
func (a *appender) settleParts(b *batch, r *nodev1.AppendResponse, errs []error, res *results) {
	var retry []*op
	for _, o := range b.ops {
		if o == nil {
			continue
		}
		i := o.location.part
		o.position = record.Position(r.GetPosition())
		if errs == nil || errs[i] == nil {
			for _, p := range r.GetParts()[i:][:len(o.group)] {
				o.offsets = append(o.offsets, record.Offset(p.GetOffset()))
			}
			res.add(o, record.Offset(r.GetParts()[i].GetOffset())+record.Offset(o.location.recordsBefore), r.GetDuplicate(), nil)
			continue
		}
		err := errs[i]
		if b.parts[i].shared && b.parts[i].Count > 1 && errors.As(err, new(apierr.Invalid)) {
			// Several ops share this part, which was built under an earlier leader's higher size limit. Another op's
			// record may have caused the refusal.
			b.restoreOp(o)
			switch {
			case a.isTooLarge(len(o.rec)):
				err = tooLarge(len(o.rec), a.maxRecord)
			case o.lane != nil || o.abandoned: // later records of a stream may be appended already
				err = apierr.NotSent{}
			default:
				retry = append(retry, o)
				continue
			}
		}
		res.refuse(o, err)
	}
	for _, o := range slices.Backward(retry) {
		o.state, o.alone, o.position = opWaiting, true, 0
		a.queue.pushFront(o)
	}
}
