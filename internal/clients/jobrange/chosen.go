package jobrange

import (
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Chosen has the offsets of jobs that are to be changed, by the name of their partition. A change by offsets needs that name.
type Chosen map[string][]uint64

// Add adds a job that was listed under the name topic.
func (c Chosen) Add(topic string, j *logv1.Job) {
	if j.Partition != nil {
		topic = record.PartitionName(topic, int(j.GetPartition()))
	}
	c[topic] = append(c[topic], j.GetOffset())
}

// Len returns the number of jobs.
func (c Chosen) Len() (n int) {
	for _, offsets := range c {
		n += len(offsets)
	}
	return n
}

// Change calls change for each partition until it fails. It returns the sum of the counts, also with an error.
func (c Chosen) Change(change func(partition string, offsets []uint64) (uint64, error)) (total uint64, _ error) {
	for _, partition := range slices.Sorted(maps.Keys(c)) {
		n, err := change(partition, c[partition])
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
