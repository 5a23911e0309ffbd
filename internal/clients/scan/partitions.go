package scan

import (
	"context"
	"errors"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// AsPartitioned returns the refusal of a bare name, if err is one.
func AsPartitioned(err error) (apierr.Partitioned, bool) {
	info, _ := apierr.From(err)
	return errors.AsType[apierr.Partitioned](info.Err())
}

// EndsAtOffset reports whether q has an offset as its newer end.
func (q *Query) EndsAtOffset() bool { return q.Until != nil && q.Until.Exact }

// CheckEnd follows the refusal of a range that ends at an offset. It returns the id of partition 0 if the range is from before
// the topic grew, and so lies in that partition. topicID may be 0.
//
// The caller must know that the offset came from the bare name while that had one partition: it has read by that name, or has
// the topic's id. An offset of another partition could pass the check by chance.
func CheckEnd(ctx context.Context, src WholeSource, refusal apierr.Partitioned, topicID, end uint64) (uint64, error) {
	// The range is empty, so the node only checks its start.
	w := Whole{Source: src, Query: Query{TopicID: topicID, From: syntax.Start{Offset: end, Exact: true}, Until: new(syntax.Start)}}
	err := w.Read(ctx, Page{}, func(uint32, []byte) error { return nil })
	if reason := apierr.ReasonOf(err); reason == apierr.ReasonPartitioned || reason == apierr.ReasonOutOfRange {
		return 0, RefuseEnd(refusal)
	}
	return w.Query.TopicID, err
}

// RefuseEnd adds the remedy to the refusal of a range that ends at an offset.
func RefuseEnd(refusal apierr.Partitioned) error {
	return recorderr.AmbiguousOffset(refusal, "end the range at a time, or leave its end open")
}

// HasOffsets reports whether q makes sense for only one partition.
func (q *Query) HasOffsets() bool {
	return q.From.Exact || q.Clean != nil || q.EndsAtOffset()
}
