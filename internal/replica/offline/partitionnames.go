package offline

import "github.com/logd-io/logd/internal/wire/record"

// Partitions returns the stored names of a topic's partitions. The first is the bare name, even if the topic is missing.
func (s Records) Partitions(base string) []string {
	names := []string{base}
	for i := 1; i < record.MaxPartitions && s.records != nil; i++ {
		name := record.RowName(base, i)
		if _, exists := s.records.m.Topic(name); exists {
			names = append(names, name)
		}
	}
	return names
}
