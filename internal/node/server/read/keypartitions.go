package read

import (
	"errors"
	"strings"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// read reads the page from all partitions that the request's name stands for (KF10).
func (k *keyCall) read() (catalog.KeyPage, error) {
	count := k.s.Catalog.Partitions(k.name)
	if !k.isForWhole || count <= 1 && !k.needsWhole {
		return k.readPage()
	}
	page, err := k.readWhole()
	refusal := apierr.Partitioned{Topic: k.name, Partitions: uint32(count)}
	if page.Topic.HasKeys() && strings.HasSuffix(k.name, record.DeadSuffix) {
		// Dead letters have no count of partitions, so nothing keeps their tombstones for each other.
		return page, refusal
	}
	if e, ok := errors.AsType[*catalog.DoubtfulKeyError](err); ok {
		refusal.Why = call.ExplainDoubt(k.name, e)
		return page, refusal
	}
	return page, err
}

// partitionOf returns the partition of a record of the page, or nil if the response names none, and the id that a condition on
// the whole topic expects, or 0.
func (k *keyCall) partitionOf(i int) (number *uint32, id uint64) {
	p := &k.page
	switch {
	case i >= len(p.Records) || p.Records[i].Count == 0:
		return nil, 0
	case p.Partitions != nil:
		return new(uint32(p.Partitions[i].Number)), p.Partitions[i].ID
	case k.isForWhole && p.Topic.HasKeys():
		// The topic may grow before the reader writes the key back, and a plain offset would then be refused.
		return nil, p.Topic.ID
	}
	return nil, 0
}
