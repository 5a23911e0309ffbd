package record

// Offset is the number of a record in its log, from 0 on without gaps. Clients name records by it.
type Offset uint64

// Position says how much of a cluster's log somebody has seen: all records below it. Sessions, reads
// that must see what is committed, and checkpoints go by it.
//
// A cluster has one log, so the position behind a record is the offset behind it, and the conversions
// below keep the number. They mark the places that rely on that.
type Position uint64

// Position returns the position of a log that ends before the record at o.
func (o Offset) Position() Position { return Position(o) }

// Offset returns the offset of the first record that the position does not cover.
func (p Position) Offset() Offset { return Offset(p) }

// PositionOf returns the position of the record at offset, which is in the batch or right behind it.
func (b Batch) PositionOf(offset Offset) Position { return b.Position + Position(offset-b.First) }
