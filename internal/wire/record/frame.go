package record

// Frame is the compressed records of a part, or of one partition's piece of a spread part. It also has what nodes must
// know of those records, so that they need not decode them.
type Frame struct {
	Data      []byte // one Zstandard frame, which decodes to Count times {uvarint length, record}
	Count     uint32
	Size      uint32 // of the decoded records
	Partition uint16 // 0 unless the part is spread

	// The state machine decodes the records if one of these is set.
	HasTombstone bool
	HasDueTime   bool // the first record has one

	// Packing needs the rest.
	Sum          uint64 // the xxhash of the records
	MaxTimestamp int64  // the highest of their own timestamps
	HasUntimed   bool   // a record has no timestamp
}

// RecordBytes returns the size of p's records before compression, also if only its frames have them.
func (p *Part) RecordBytes() (size int) {
	if p.Frames == nil {
		return len(p.Records)
	}
	for i := range p.Frames {
		size += int(p.Frames[i].Size)
	}
	return size
}

// StoredBytes returns the size that p's records have in an entry.
func (p *Part) StoredBytes() (size int) {
	if p.Frames == nil {
		return len(p.Records)
	}
	for i := range p.Frames {
		size += len(p.Frames[i].Data)
	}
	return size
}
