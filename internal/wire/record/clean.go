package record

import "google.golang.org/protobuf/encoding/protowire"

// CleanState is how far a topic's compaction had got during one read. It is zero for a topic without keys.
type CleanState struct {
	HasKeys bool   // the node allows holes and tombstones in the topic. Without it, a proxy treats a hole as malformed
	Clean   Offset // from before the read: the tombstones below it had taken effect
	Horizon Offset // from after the read: the tombstones from it on still existed
	// DecidedAt is the position after the outcome of the partition's last transaction. A reader's session must reach it, or a
	// slower node could hide the rest of a transaction that the reader has seen a part of (T5).
	DecidedAt Position
}

// CleanOffset is the lowest clean offset of a reader's reads (K2). The zero value has read nothing.
type CleanOffset struct {
	lowest          Offset
	isSet           bool
	hasKeys, isSent bool
}

// CleanSince returns the CleanOffset of a reader that resumes, or the zero value for nil.
func CleanSince(lowest *uint64) CleanOffset {
	if lowest == nil {
		return CleanOffset{}
	}
	return CleanOffset{lowest: Offset(*lowest), isSet: true}
}

// Admit notes a read at an offset. It returns false if the reader may have missed a tombstone for a record that it has read.
// Reads of a topic without keys count too, since it may get keys later.
func (c *CleanOffset) Admit(at Offset, read CleanState) bool {
	c.hasKeys = c.hasKeys || read.HasKeys
	if !c.isSet || read.Clean < c.lowest {
		// The lowest value counts: a node that lags may have returned records that a tombstone below a higher one deletes.
		c.lowest = read.Clean
		c.isSet = true
		c.isSent = false
	}
	return read.Horizon <= max(at, c.lowest)
}

// Lowest returns the offset with which another stream resumes, or nil if the reader has read nothing.
func (c *CleanOffset) Lowest() *uint64 {
	if !c.isSet {
		return nil
	}
	return new(uint64(c.lowest))
}

// IsUnsent reports whether the client has yet to learn the offset.
func (c *CleanOffset) IsUnsent() bool { return c.hasKeys && !c.isSent }

// AppendUnsent appends the field "clean_offset" to an encoded log.v1.ConsumeResponse if IsUnsent, which then is false.
func (c *CleanOffset) AppendUnsent(b []byte) []byte {
	if !c.IsUnsent() {
		return b
	}
	c.isSent = true
	return appendOffsetField(b, consumeResponseClean, c.lowest)
}

// AppendHoleResponse appends the log.v1.ConsumeResponse that reports a hole.
func AppendHoleResponse(b []byte, end Offset) []byte {
	return appendOffsetField(b, consumeResponseHoleEnd, end)
}

// MaxOffsetField is the most that AppendUnsent or AppendHoleResponse appends.
const MaxOffsetField = MaxProduceResponse

func appendOffsetField(b []byte, num protowire.Number, offset Offset) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), uint64(offset))
}

// CleanStateOf returns the state that an encoded node.v1.FetchResponse reports.
func CleanStateOf(resp []byte) CleanState {
	clean, ok := lastVarint(resp, fetchClean)
	if !ok {
		return CleanState{}
	}
	horizon, _ := lastVarint(resp, fetchHorizon)
	decidedAt, _ := lastVarint(resp, fetchDecidedAt)
	return CleanState{true, Offset(clean), Offset(horizon), Position(decidedAt)}
}
