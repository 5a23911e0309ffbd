package readers_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// A query is one reader's attempt to read one subject. It collects what the reader gets, and finds the cell for that.
type query struct {
	*subject
	t         *testing.T
	ctx       context.Context
	topicName string // the topic's name as the reader gives it
	isBare    bool   // topicName means several partitions
	mustStop  bool   // the table says that the reader waits at the subject
}

// results are the records that a reader has got, in its order.
type results []result

type result struct {
	partition *uint32 // only for the bare name of several partitions
	*logv1.Record
}

// errEnough ends a stream that has passed the subject.
var errEnough = errors.New("the reader has the last record")

// isOwn reports whether a result is from the subject's partition.
func (q *query) isOwn(r result) bool {
	return !q.isBare || r.partition != nil && *r.partition == q.partition
}

// isLast reports whether a result is the last record of the subject's partition. If the reader must stop at the subject,
// it is also any record from there on. So a reader that waits only after such a record cannot pass.
func (q *query) isLast(r result) bool {
	return q.isOwn(r) && (r.GetOffset() == lastOffset || q.mustStop && r.GetOffset() >= subjectOffset)
}

// isIntact reports whether r is what was appended at its offset.
func (q *query) isIntact(r *logv1.Record) bool {
	want := q.written(r.GetOffset())
	return bytes.Equal(r.GetKey(), want.GetKey()) && bytes.Equal(r.GetValue(), want.GetValue()) && r.GetTombstone() == want.GetTombstone()
}

// ofSubject returns the cell for a reader that has got r at the subject's offset.
func (q *query) ofSubject(r *logv1.Record) (cell, error) {
	isPlaceholder := client.IsErased(r) && len(r.GetValue()) == 0
	switch {
	case r.GetOffset() != subjectOffset:
		return "", fmt.Errorf("got another offset: %v", r)
	case isPlaceholder && len(r.GetKey()) == 0:
		return gotPlaceholder, nil
	case isPlaceholder && string(r.GetKey()) == subjectKey:
		return gotKeyPlaceholder, nil
	case q.isNull && r.GetNullValue() && !r.GetTombstone():
		return gotNull, nil
	case !q.isIntact(r):
		return "", fmt.Errorf("got a record that nobody has written: %v", r)
	case r.GetTombstone():
		return gotTombstone, nil
	}
	return gotValue, nil
}

// ofNewest returns the cell for a reader that has got r as the newest record of the subject's key.
func (q *query) ofNewest(r result) (cell, error) {
	switch {
	case r.Record == nil:
		return gotNotFound, nil
	case !q.isOwn(r):
		return "", fmt.Errorf("got a record of another partition: %v", r.Record)
	case r.GetOffset() == olderOffset && q.isIntact(r.Record):
		return gotOlder, nil
	case r.GetOffset() == nextOffset && q.isIntact(r.Record):
		return gotNewer, nil
	}
	return q.ofSubject(r.Record)
}

// ofSelection returns the cell for a reader that has got some of the records, oldest first. It fails if any other record
// than the subject has changed, or if one is repeated or out of order.
func (q *query) ofSelection(all results) (cell, error) {
	var subject *logv1.Record
	var next uint64
	for _, r := range all {
		switch {
		case !q.isOwn(r) && string(r.GetValue()) == otherValue:
			continue
		case !q.isOwn(r), r.GetOffset() < next:
			return "", fmt.Errorf("got a record in the wrong partition or order: %v", r.Record)
		case r.GetOffset() == subjectOffset:
			subject = r.Record
		case !q.isIntact(r.Record):
			return "", fmt.Errorf("got a changed neighbour: %v", r.Record)
		}
		next = r.GetOffset() + 1
	}
	if subject == nil {
		return gotSkipped, nil
	}
	return q.ofSubject(subject)
}

// ofRange is ofSelection for a reader that must also get the values after the subject. Without that condition, a reader
// that returns nothing at all would pass for one that skips the subject.
func (q *query) ofRange(all results) (cell, error) {
	for offset := uint64(nextOffset); offset < endOffset; offset++ {
		isThere := slices.ContainsFunc(all, func(r result) bool { return q.isOwn(r) && r.GetOffset() == offset })
		if !isThere && !q.written(offset).GetTombstone() {
			return "", fmt.Errorf("missed offset %d: %v", offset, all)
		}
	}
	return q.ofSelection(all)
}

// ofSearch returns the cell for a search by the subject's time.
func ofSearch(offset uint64) (cell, error) {
	switch offset {
	case subjectOffset:
		return gotFound, nil
	case nextOffset:
		return gotSkipped, nil
	}
	return "", fmt.Errorf("found offset %d", offset)
}

// refusals has the cells for the errors that are a reader's proper response.
var refusals = map[apierr.Reason]cell{
	apierr.ReasonOutOfRange:    gotOutOfRange,
	apierr.ReasonCompacted:     gotHole,
	apierr.ReasonKeyNotFound:   gotNotFound,
	apierr.ReasonPartitioned:   gotPartitioned,
	apierr.ReasonKeysDisabled:  gotRefused,
	apierr.ReasonQueueNotFound: gotRefused,
	apierr.ReasonNotRead:       gotWaiting,
}

// cellOf turns such an error into its cell, and passes everything else on.
func cellOf(got cell, err error) (cell, error) {
	if refusal, ok := refusals[apierr.ReasonOf(err)]; ok {
		return refusal, nil
	}
	return got, err
}
