// Package placement converts between the locations of appended records and the placements of a response.
package placement

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Append appends the placements of the request's part with that index. A part without locations has none.
func Append(all []*logv1.Placement, part int, locations []record.Location) []*logv1.Placement {
	byPartition := make(map[uint32]*logv1.Placement)
	for i, at := range locations {
		p := byPartition[at.Partition]
		if p == nil {
			p = &logv1.Placement{Part: uint32(part), Partition: at.Partition, Offset: uint64(at.Offset)}
			byPartition[at.Partition] = p
			all = append(all, p)
		}
		p.Records = append(p.Records, uint32(i))
	}
	return all
}

// AppendPartResponse appends the encoded log.v1.ProduceBatchResponse to a request with one part.
func AppendPartResponse(out []byte, first record.Offset, locations []record.Location) []byte {
	resp := &logv1.ProduceBatchResponse{Offsets: []uint64{uint64(first)}, Placements: Append(nil, 0, locations)}
	out, _ = proto.MarshalOptions{}.MarshalAppend(out, resp) // numbers always encode
	return out
}

// Locations is the inverse of Append, for a part with count records.
func Locations(all []*logv1.Placement, part, count int) (locations []record.Location, _ error) {
	found := 0
	for _, p := range all {
		if int(p.GetPart()) != part {
			continue
		}
		if locations == nil {
			locations = make([]record.Location, count)
		}
		for n, i := range p.GetRecords() {
			if i >= uint32(count) {
				return nil, fmt.Errorf("the server sent a partition for record %d of %d", i, count)
			}
			locations[i] = record.Location{Partition: p.GetPartition(), Offset: record.Offset(p.GetOffset()) + record.Offset(n)}
			found++
		}
	}
	if found != len(locations) {
		return nil, fmt.Errorf("the server sent %d partitions for %d records", found, count)
	}
	return locations, nil
}

// Last returns the partition and the offset of a part's last record. The partition is nil if the part has no placements.
func Last(all []*logv1.Placement, part int) (partition *uint32, offset uint64) {
	var last uint32
	for _, p := range all {
		records := p.GetRecords()
		if n := len(records) - 1; int(p.GetPart()) == part && n >= 0 && records[n] >= last {
			last = records[n]
			partition = new(p.GetPartition())
			offset = p.GetOffset() + uint64(n)
		}
	}
	return partition, offset
}

// FirstPartition returns the partition of the first location, or nil.
func FirstPartition(locations []record.Location) *uint32 {
	if len(locations) == 0 {
		return nil
	}
	return new(locations[0].Partition)
}
