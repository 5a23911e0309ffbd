package groupview

import (
	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/logd-io/logd/internal/wire/record"
)

// parseAssignment passes on those partitions of a classic consumer's assignment that can exist, and reports whether the
// bytes are well formed. Every version begins with the same list of topics, and what follows it belongs to the assignor.
//
// A client wrote the bytes. kmsg's decoder would allocate by their counts, and this one does not (KF9).
func parseAssignment(data []byte, add func(partition)) bool {
	r := kbin.Reader{Src: data}
	if version := r.Int16(); version < 0 {
		return false
	}
	for topics := r.Int32(); topics > 0 && r.Ok(); topics-- {
		topic := r.String()
		isTopic := record.CheckBareTopic(topic) == nil
		for count := r.Int32(); count > 0 && r.Ok(); count-- {
			number := r.Uint32()
			if isTopic && r.Ok() && number < record.MaxPartitions {
				add(partition{topic, int(number)})
			}
		}
	}
	return r.Ok()
}
