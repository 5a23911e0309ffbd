package entry

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
)

// A legacy batch has the layout from before topics, which every version reads. It has one part, for the default topic.
// The part's request id is in the batch's header, and its records are the batch's body.

// CheckLegacy returns a *record.InvalidError unless the legacy layout can store the parts.
func CheckLegacy(parts []record.Part) error {
	if len(parts) != 1 || !fitsLegacy(&parts[0]) {
		return &record.InvalidError{Field: "parts", Why: "a legacy batch has one plain part, for the default topic"}
	}
	if parts[0].Key != (record.Key{}) && parts[0].Count != 1 {
		return &record.InvalidError{Field: "request_key", Why: "a keyed batch holds one record"}
	}
	return nil
}

// fitsLegacy reports whether p is for the default topic, and has no option that the legacy layout would drop.
func fitsLegacy(p *record.Part) bool {
	hasOptions := p.Conditional || p.Done != nil || p.Due != 0
	return p.Topic == record.DefaultTopic && !p.Refused && !hasOptions
}

func legacySize(p *record.Part) int {
	if p.Key != (record.Key{}) {
		return batchFixedBytes + requestIDBytes + len(p.Records)
	}
	return batchFixedBytes + len(p.Records)
}

func appendLegacy(dst []byte, h *Batch, extra int) []byte {
	p := &h.Parts[0]
	return append(appendHeader(dst, h, flagIf(p.Key != record.Key{}, flagRequestID), len(p.Records)+extra), p.Records...)
}

// decodeLegacy fills in the part of h. id is empty if the header has none.
func (h *Batch) decodeLegacy(id, body []byte) error {
	p := record.Part{Topic: record.DefaultTopic, Count: h.Count, Records: body}
	copy(p.Key[:], id)
	if len(id) > 0 && (p.Key == record.Key{} || p.Count != 1) {
		return fmt.Errorf("%w: keyed batch at %d", ErrMalformed, h.Pos)
	}
	h.Legacy = true
	h.Parts = append(h.Parts, p)
	h.PartPos = append(h.PartPos, h.Pos)
	return nil
}
