package admit

import (
	"bytes"
	"slices"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// mayKeepFrames reports whether a topic's parts may be stored in the frames of a proxy. t is zero for a topic that the part creates.
func mayKeepFrames(t *catalog.Topic) bool {
	// Each node would decode the frame for its index, and so would each read by key. Only the topic can ask for that price.
	return !t.HasKeys() || t.Config.Compression == record.Zstd
}

// keep returns the frame that a proxy has offered for p, or nil if its readers would not get exactly the final records of p.
//
// It compares the records themselves, so no pass has to report what it changes.
func (c *compressor) keep(p *record.Part) []record.Frame {
	o := p.Offer
	pieces := largePieces(p)
	stored := compressed.StampBytes + len(o.Frame)
	if len(pieces) != 1 || stored > len(p.Records) || !isStampedFrom(p.Records, o) {
		return nil
	}
	data := make([]byte, 0, stored)
	if len(p.Records) > len(o.Records) {
		data = compressed.Stamp{Time: o.Time, Sent: len(o.Records), Size: len(p.Records)}.Append(data)
	}
	data = append(data, o.Frame...)
	o.IsKept = true
	c.kept.Add(float64(len(p.Records)))
	c.noteSavings(len(p.Records) - len(data))
	return []record.Frame{frameOf(p, &pieces[0], data)}
}

// isStampedFrom reports whether the records are those of an offer, with nothing added but its time.
func isStampedFrom(records []byte, o *record.Offer) bool {
	if len(records) <= len(o.Records) { // such a frame gets no stamp
		return bytes.Equal(records, o.Records)
	}
	memory := scratchPool.Get().(*scratch)
	defer scratchPool.Put(memory)
	var ok bool
	memory.decoded, ok = compressed.AppendStamped(slices.Grow(memory.decoded[:0], len(records)), o.Records, o.Time)
	return ok && bytes.Equal(memory.decoded, records)
}
