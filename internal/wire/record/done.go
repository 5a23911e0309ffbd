package record

import "google.golang.org/protobuf/encoding/protowire"

// AppendDone appends the fields "done" and "skipped" to an encoded log.v1.ConsumeResponse, which may be empty.
func AppendDone(b []byte, done *Mark, skipped uint64) []byte {
	b = appendTokenField(b, consumeResponseDone, done)
	if skipped == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, consumeResponseSkipped, protowire.VarintType), skipped)
}

func appendTokenField(b []byte, num protowire.Number, m *Mark) []byte {
	var token [MaxToken]byte
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), m.AppendToken(token[:0]))
}

// parseDone returns the mark in a request's "done" field, or nil if the field is empty. On error it returns the zero
// Mark.
func parseDone(token []byte) (done *Mark, err error) {
	if len(token) > 0 {
		done = new(Mark)
		*done, err = ParseToken("done", string(token))
	}
	return done, err
}
