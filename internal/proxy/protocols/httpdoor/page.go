package httpdoor

import (
	"bytes"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const pageBytes = 1 << 20 // a page ends with the record that reaches this size

// recordPage collects JSON lines for a response that cannot be streamed. It counts as a body in memory.
//
// Its records come from memory for streams or responses, whose holders must not wait for that of bodies: other pages have
// that, and wait for their next records. So a page ends where no more of it is free. A first record then waits for the
// memory of encodings, since a client may take an empty page for the end of the topic.
type recordPage struct {
	x     *exchange
	form  valueForm
	text  bytes.Buffer
	count uint64

	isClosed bool // it ends with its last record: that has a large value, or no memory is free for another
}

// isFull reports whether the page takes no more records.
func (p *recordPage) isFull() bool {
	// A page does not hold much memory while its next records wait for some.
	mustYield := p.text.Len() >= pageBytes/16 && p.x.memory.account.IsShort(membudget.Streams)
	return p.isClosed || p.text.Len() >= pageBytes || mustYield
}

// addResponse is the callback of a scan. It adds the record of an encoded ConsumeResponse.
func (p *recordPage) addResponse(ctx context.Context, response []byte) error {
	err := p.x.memory.withRecord(ctx, response, func(r *logv1.Record) error { return p.add(ctx, r) })
	if err == nil && p.isFull() {
		return scan.ErrLast
	}
	return err
}

// add adds the line of r, or returns scan.ErrStop if the page ends before it.
func (p *recordPage) add(ctx context.Context, r *logv1.Record) error {
	if p.isFull() {
		return scan.ErrStop
	}
	memory := &p.x.memory
	form := p.form
	if !memory.body.Try(p.costWith(r, form)) {
		if p.count > 0 {
			return scan.ErrStop
		}
		p.isClosed = true
		form.savesMemory = true
		if err := memory.encoding.WaitBriefly(ctx, memory.encoding.Size()+p.costWith(r, form)); err != nil {
			return err
		}
	}
	p.count++
	if !form.splices(form.shown(r.GetValue())) {
		return form.writeRecord(&p.text, r)
	}
	p.isClosed = true
	if !form.cuts(r.GetValue()) { // a preview is a copy anyway
		r.Value = bytes.Clone(r.GetValue()) // the stream reuses its memory before the page is sent
	}
	return writeJSON(&p.text, form.recordToJSON(r))
}

// costWith returns the memory of the page after it has got r in a form.
func (p *recordPage) costWith(r *logv1.Record, form valueForm) int {
	size := p.text.Len() + proto.Size(r) - form.omitted(r)
	shown := form.shown(r.GetValue())
	switch {
	case size <= membudget.SmallBytes:
		return 0
	case form.splices(shown):
		return 2*size - len(shown) // the value is only copied
	}
	return 2*size + jsonCost(shown)
}
