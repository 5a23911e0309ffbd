package read

import (
	"errors"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// checkOffset refuses a start by offset that no reader of partition 0 can have reached before the topic grew. All that such a
// reader has got is older than the other partitions' records. Any other offset may count in any partition, and the stream
// would repeat records unnoticed.
//
// It may wait for the bucket as a read does, and gets further with each call.
func (w *wholeStream) checkOffset() error {
	if w.query.Offset == 0 || w.query.Bookmark != "" || w.partitions > 0 {
		return nil
	}
	partitions, err := w.s.Catalog.Rows(w.name)
	if err != nil {
		return err
	}
	first, others := partitions[0], partitions[1:]
	isOtherTopic := w.id != 0 && !first.AnswersTo(w.id, w.query.Offset)
	if isOtherTopic || first.Name != w.name || w.query.Offset > first.Next { // the reader reports these
		return nil
	}
	for ; w.checkedPartitions < len(others); w.checkedPartitions++ {
		older, err := w.countOlder(first.NoWait(), others[w.checkedPartitions].NoWait())
		if err != nil {
			return err
		}
		if older < w.query.Offset {
			refusal := apierr.Partitioned{Topic: w.name, Partitions: uint32(len(partitions))}
			return recorderr.AmbiguousOffset(refusal, "resume by a bookmark, such as HTTP's Logd-Next, or begin at a time or at the earliest record")
		}
	}
	return nil
}

// countOlder returns how many offsets of first precede all records of other.
func (w *wholeStream) countOlder(first, other catalog.Topic) (record.Offset, error) {
	records := w.s.Catalog.Records
	for offset := record.Offset(0); offset < other.Next; {
		_, holeEnd, err := records.Probe(other, offset)
		if _, isDeleted := errors.AsType[*commitlog.OutOfRangeError](err); isDeleted {
			break // the reader reports that loss
		} else if err != nil {
			return 0, err
		}
		if holeEnd > 0 {
			offset = holeEnd
			continue
		}
		position, _, err := records.Locate(other, offset)
		if err != nil {
			return 0, err
		}
		return records.OffsetFrom(first, position)
	}
	return first.Next, nil
}
