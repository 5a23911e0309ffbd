package record

// Offset is the number of a record in its topic, from 0 on without gaps. Clients name records by it.
type Offset uint64

// Position numbers the records of all topics of a cluster, in the order in which the cluster accepted them. Sessions,
// checkpoints, and reads that must see all committed records use positions. A record's position equals its offset only
// while the cluster has no topic but "default".
type Position uint64

// PositionOf returns the position of the record at offset, which is in the batch or directly after it.
func (b Batch) PositionOf(offset Offset) Position {
	if b.GapEnd != 0 {
		return b.Position
	}
	return b.Position + Position(offset-b.First)
}
