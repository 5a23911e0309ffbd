package commits

import (
	"context"
	"fmt"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// wantsLowest is the timestamp with which ListOffsets returns the start of a partition.
const wantsLowest = -2

// chooseMoves returns the moves of the partitions that have an offset, with that as their target.
func chooseMoves(moves []*move, offsets map[string]uint64) (chosen []*move, _ error) {
	for _, m := range moves {
		topic, partition, _ := record.SplitPartition(m.row)
		if offset, ok := offsets[record.PartitionName(topic, partition)]; ok {
			m.to = offset
			chosen = append(chosen, m)
		}
	}
	if len(chosen) == 0 || len(chosen) < len(offsets) {
		return nil, apierr.Invalid{Field: "offsets", Why: fmt.Sprintf(
			"only %d of the %d names are partitions that this reset covers; write them like orders:0, and give the topic of the dry run", len(chosen), len(offsets))}
	}
	return chosen, nil
}

// locate sets the targets of a reset's moves. It keeps each inside its partition, as Kafka's tool does.
func (svc *Resets) locate(ctx context.Context, moves []*move, req *logv1.ResetGroupRequest) error {
	timestamp := int64(wantsLowest)
	if at, isTime := req.GetTo().(*logv1.ResetGroupRequest_TimeMs); isTime {
		timestamp = max(at.TimeMs, 0) // negative ones have other meanings
	}
	found, err := svc.listAll(ctx, moves, timestamp)
	if err != nil {
		return err
	}
	for i, m := range moves {
		if found[i] < 0 {
			// No record is that young, not even an open one. The end is the one from before the search, so the group skips no record that came since.
			m.to = m.next
			continue
		}
		first := uint64(found[i])
		m.next = max(m.next, first)
		switch to := req.GetTo().(type) {
		case *logv1.ResetGroupRequest_Offset:
			m.to = min(max(to.Offset, first), m.next)
		case *logv1.ResetGroupRequest_Offsets:
			m.to = min(max(m.to, first), m.next)
		case *logv1.ResetGroupRequest_BeforeEnd:
			t, _ := svc.Catalog.Find(m.row) // the commit refuses a missing partition
			last, err := svc.Catalog.Records.Last(ctx, t, to.BeforeEnd)
			if err != nil {
				return err
			}
			m.to = max(first, min(uint64(last.Offset), m.stable))
		default:
			m.to = first
		}
	}
	return nil
}

// listAll returns the result of ListOffsets for each move's partition, or -1 if it finds no record. One call of ListOffsets reads
// only so much, so listAll continues the searches until all have ended.
func (svc *Resets) listAll(ctx context.Context, moves []*move, timestamp int64) ([]int64, error) {
	searches := make([]*nodev1.OffsetSearch, len(moves))
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		req := new(nodev1.ListOffsetsRequest)
		var asked []int // indexes of moves
		for i, m := range moves {
			if searches[i] != nil && !searches[i].GetIsUnfinished() {
				continue
			}
			topic, partition, _ := record.SplitPartition(m.row)
			if len(req.Topics) == 0 || string(req.Topics[len(req.Topics)-1]) != topic {
				req.Topics = append(req.Topics, []byte(topic))
			}
			req.Partitions = append(req.Partitions, &nodev1.ListOffsetsRequest_Partition{
				Topic: uint32(len(req.Topics) - 1), Partition: int32(partition), Timestamp: timestamp, Search: searches[i],
			})
			asked = append(asked, i)
		}
		if len(asked) == 0 {
			break
		}
		resp, err := svc.ListOffsets(ctx, req)
		if err != nil {
			return nil, err
		}
		for k, p := range resp.GetPartitions() {
			i := asked[k]
			if p.GetError() != nil {
				return nil, apierr.Failed{Why: fmt.Sprintf("cannot find the offset in %q: %s", moves[i].row, p.GetError().GetMessage())}
			}
			searches[i] = p.GetSearch()
		}
	}
	offsets := make([]int64, len(moves))
	for i, s := range searches {
		offsets[i] = s.GetOffset()
	}
	return offsets, nil
}
