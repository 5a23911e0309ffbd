// Package cursorstream decides, alike for nodes and proxies, which partitions a ConsumeStream with a cursor reads.
package cursorstream

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Check returns a *record.InvalidError if req has fields that such a stream cannot have. readsAll says that it reads all partitions.
//
// With with_holes, that needs all_partitions. Such a client relies on PARTITIONED, and would take the offsets of all partitions for those of one.
func Check(req *logv1.TopicConsumeRequest) (readsAll bool, _ error) {
	all := req.GetAllPartitions()
	_, namesPartition := record.ResolveTopic(req.GetTopic())
	switch {
	case all != nil && namesPartition:
		return false, &record.InvalidError{Field: "all_partitions", Why: "needs the topic's bare name; remove the partition from the name"}
	case proto.Size(all) > 0:
		return false, &record.InvalidError{Field: "all_partitions", Why: "must be empty with a cursor, which stores its own place; use RewindCursor to move it"}
	}
	readsAll = !namesPartition && (all != nil || !req.GetWithHoles())
	return readsAll, cmp.Or(record.CheckCursorFields(req, true), record.CheckStreamRead(req.GetLinearizable()))
}
