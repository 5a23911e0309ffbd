package raftnet

import (
	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// maxRequestEntries is the most entries that the library can store or send at once: the first, and up to
// 1,024 more if MaxAppendEntries allows that.
const maxRequestEntries = 1025

// entrySlots is the buffer into which the entries of each request are decoded. It is an array, so the decoder cannot
// extend it. A limit of bytes alone would not bound the memory, since one byte can stand for an empty entry.
type entrySlots [maxRequestEntries]entrySlot

// entrySlot holds one entry. The decoder sets it to the zero value for a nil entry.
type entrySlot struct {
	entry  *raft.Log
	isFree bool
}

// CodecDecodeSelf implements codec.Selfer.
func (s *entrySlot) CodecDecodeSelf(dec *codec.Decoder) {
	*s = entrySlot{entry: new(raft.Log)}
	dec.MustDecode(s.entry) // the outer Decode turns its panic into an error
}

// CodecEncodeSelf implements codec.Selfer.
func (s *entrySlot) CodecEncodeSelf(enc *codec.Encoder) { enc.MustEncode(s.entry) }

func newEntrySlots() *entrySlots {
	slots := new(entrySlots)
	for i := range slots {
		slots[i].isFree = true
	}
	return slots
}

// decode reads an AppendEntries into req. It returns an error if the request has more entries than there are
// slots. The slots are free again when it returns.
func (slots *entrySlots) decode(dec *codec.Decoder, req *raft.AppendEntriesRequest) error {
	into := struct {
		raft.AppendEntriesRequest
		Entries *entrySlots // hides the field of the request
	}{Entries: slots}
	err := dec.Decode(&into)
	*req = into.AppendEntriesRequest
	for i := 0; i < len(slots) && !slots[i].isFree; i++ {
		req.Entries = append(req.Entries, slots[i].entry)
		slots[i] = entrySlot{isFree: true}
	}
	return err
}
