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
type recordPage struct {
	x     *exchange
	form  valueForm
	text  bytes.Buffer
	count uint64

	hasLarge bool // the text has the marker of a large value, and ends with that record
}

// add adds the line of r, or returns scan.ErrStop if the page ends before it. The first record waits for memory, because
// a client may take an empty page for the end of the topic.
func (p *recordPage) add(ctx context.Context, r *logv1.Record) error {
	// A page does not hold much memory while its next records wait for some.
	isFull := p.text.Len() >= pageBytes || p.hasLarge
	if isFull || p.text.Len() >= pageBytes/16 && p.x.memory.account.IsShort(membudget.Streams) {
		return scan.ErrStop
	}
	shown := p.form.shown(r.GetValue())
	isLarge := p.form.splices(shown)
	if size := p.text.Len() + proto.Size(r) - p.form.omitted(r); size > membudget.SmallBytes {
		memory := &p.x.memory.body
		cost := 2*size - len(shown) // a large value is only copied
		if !isLarge {
			cost = 2*size + jsonCost(shown)
		}
		if p.count > 0 {
			// Pages that wait while they have memory could block each other, and a shorter page is valid.
			if !memory.Try(cost) {
				return scan.ErrStop
			}
		}
		if err := memory.WaitBriefly(ctx, cost); err != nil {
			return err
		}
	}
	p.count++
	if !isLarge {
		return p.form.writeRecord(&p.text, r)
	}
	p.hasLarge = true
	if !p.form.cuts(r.GetValue()) { // a preview is a copy anyway
		r.Value = bytes.Clone(r.GetValue()) // the stream reuses its memory before the page is sent
	}
	return writeJSON(&p.text, p.form.recordToJSON(r))
}

// joinLines turns the lines into the elements of an array, in place.
func (p *recordPage) joinLines() {
	text := bytes.TrimSuffix(p.text.Bytes(), []byte{'\n'})
	for i, c := range text {
		if c == '\n' {
			text[i] = ','
		}
	}
	p.text.Truncate(len(text))
}
