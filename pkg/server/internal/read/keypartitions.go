package read

import (
	"errors"
	"fmt"
	"strings"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

// read reads the page from all partitions that the request's name stands for (KF10).
func (k *keyCall) read() (catalog.KeyPage, error) {
	count := k.s.Catalog.Partitions(k.name)
	if !k.isForWhole || count <= 1 {
		return k.readPage()
	}
	page, err := k.readWhole()
	refusal := apierr.Partitioned{Topic: k.name, Partitions: uint32(count)}
	if page.Topic.HasKeys() && strings.HasSuffix(k.name, record.DeadSuffix) {
		// Dead letters have no count of partitions, so nothing keeps their tombstones for each other.
		return page, refusal
	}
	if e, ok := errors.AsType[*catalog.DoubtfulKeyError](err); ok {
		refusal.Why = fmt.Sprintf("the record of key %.100q in %s may be outdated: another partition has lost later records to a trim or a size limit, "+
			"or was mirrored out of order. Read the key by that name, or write or delete it again", e.Key, record.PartitionName(k.name, e.Partition))
		return page, refusal
	}
	return page, err
}

// partitionOf returns the partition of a record of the page, or nil if the response names none.
func (k *keyCall) partitionOf(i int) (number *uint32, id uint64) {
	p := &k.page
	if p.Partitions == nil || i >= len(p.Records) || p.Records[i].Count == 0 {
		return nil, 0
	}
	return new(uint32(p.Partitions[i].Number)), p.Partitions[i].ID
}
