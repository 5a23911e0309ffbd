package recorderr

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// ResumeStream is the remedy for a plain gRPC stream. Its client has a bookmark if it has got a record since the growth.
const ResumeStream = "send all_partitions with the bookmark of the last response. If that had none, send an empty all_partitions beside the offset"

// AmbiguousOffset returns the refusal of a read by offset, with a remedy that reads all partitions.
func AmbiguousOffset(refusal apierr.Partitioned, remedy string) apierr.Partitioned {
	refusal.Why = fmt.Sprintf("the offset is no place in all of them: %s. To read one partition, use a name like %s",
		remedy, record.PartitionName(refusal.Topic, 0))
	return refusal
}
