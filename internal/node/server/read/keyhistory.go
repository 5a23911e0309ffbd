package read

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file serves Keys.Read and ReadRange for the bare name of a topic with several partitions.

// placesBytes is what the places of a full page add to a response.
const placesBytes = keyPageRecords * 128

// allowWhole lets a history cover all partitions. It must, if q has a bound that is no offset.
func (k *keyCall) allowWhole(q catalog.WholeHistory) error {
	k.needsWhole = q.Bookmark != "" || q.FromPoint != catalog.Point{} || q.UntilPoint != nil
	if k.needsWhole && !k.isForWhole {
		return apierr.Invalid{Field: "topic", Why: "a bookmark or a point applies to all partitions; use the bare name, or give offsets"}
	}
	q.MaxBytes -= placesBytes
	k.readWhole = func() (catalog.KeyPage, error) {
		q.Cluster = k.s.Progress.ClusterID()
		q.AwaitsBefore = cmp.Or(q.AwaitsBefore, k.topic.Position)
		page, err := k.s.Catalog.Keys.ReadHistoryOfAll(k.id, q)
		switch {
		case errors.Is(err, catalog.ErrBookmark):
			return page, apierr.Invalid{Field: "bookmark", Why: err.Error()}
		case errors.Is(err, catalog.ErrAhead):
			return page, k.s.Progress.BehindError()
		case errors.Is(err, catalog.ErrInexactOffset):
			return page, k.refuseHistory("an offset names no place in all of them")
		}
		return page, err
	}
	return nil
}

func (k *keyCall) refuseHistory(why string) error {
	count := k.s.Catalog.Partitions(k.name)
	return apierr.Partitioned{Topic: k.name, Partitions: uint32(count), Why: fmt.Sprintf(
		"topic %q has %d partitions, and %s. Read the key's history from its start or from a time, and continue with the bookmark of each response. Or name a partition, like %s",
		k.name, count, why, record.PartitionName(k.name, 0))}
}

// checkPoints refuses the points that are no position: the last records of each partition lie at different ones.
func (k *keyCall) checkPoints(points ...*logv1.TopicPoint) error {
	for _, p := range points {
		if p.GetLast() > 0 {
			return k.refuseHistory("a count of last records names no place in all of them; for the key's last records, read newest first")
		}
	}
	return nil
}

// places returns those of a page of all partitions, and nil for any other page.
func (k *keyCall) places() (places []*logv1.KeyResult) {
	for i, bookmark := range k.page.Bookmarks {
		place := &logv1.KeyResult{Bookmark: bookmark}
		place.Partition, place.PartitionId = k.partitionOf(i)
		places = append(places, place)
	}
	return places
}
