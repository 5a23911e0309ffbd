package export

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// Scope is the name of the only topic or partition to export. The empty Scope has all topics.
type Scope string

// Has reports whether the export has the records of the named row. A bare name covers all partitions (KF10).
func (s Scope) Has(row string) bool {
	named, _ := record.ResolveTopic(string(s))
	return s == "" || row == named || record.BaseTopic(row) == string(s)
}

// Needs reports whether the export lists the named row without its records. An import needs all partitions of a topic, and
// the topic for a queue's dead letters.
func (s Scope) Needs(row string, hasQueue bool) bool {
	topic := record.BaseTopic(string(s))
	base := record.BaseTopic(row)
	return !s.Has(row) && (base == topic || hasQueue && base == topic+record.DeadSuffix)
}

// Join returns the topics of an export, from those that its Scope has and those that it needs.
func Join(selected, needed []Topic) []Topic {
	all := slices.Concat(selected, needed)
	slices.SortFunc(all, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// checkPartitions returns an error unless each topic has just the rows of its count.
func checkPartitions(sorted []Topic) error {
	for _, t := range sorted {
		base, partition, isPartition := record.SplitPartition(t.Name)
		if next := record.RowName(base, partition+1); partition+1 < t.Config.PartitionCount() && findTopic(sorted, next) == nil {
			return fmt.Errorf("topic %q has %d partitions, but %q is missing", base, t.Config.Partitions, next)
		}
		if !isPartition {
			continue
		}
		first := findTopic(sorted, base)
		isCounted := partition < t.Config.PartitionCount() || strings.HasSuffix(base, record.DeadSuffix)
		if partition == 0 || !isCounted || first == nil || first.Config.Partitions != t.Config.Partitions {
			return fmt.Errorf("%q is no partition of a topic in the export", t.Name)
		}
	}
	return nil
}
