package apiconf

import (
	"cmp"

	"github.com/logd-io/logd/internal/base/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// OffsetsRequest returns the request whose response has all that OffsetOf needs for a point, which may be nil.
func OffsetsRequest(topic string, at *syntax.Start) *logv1.TopicOffsetsRequest {
	if at == nil {
		return &logv1.TopicOffsetsRequest{Topic: topic}
	}
	return &logv1.TopicOffsetsRequest{Topic: topic, Time: at.UnixNano(), Last: at.Last}
}

// OffsetOf returns the offset at which a reader begins for a point. "latest" is the stable offset, so that the reader misses no
// record that is committed later. If the server cannot count records, every offset counts as one.
func OffsetOf(at syntax.Start, o *logv1.TopicOffsetsResponse) uint64 {
	if at.Last > 0 && o.AtLast != nil {
		return o.GetAtLast()
	}
	return at.Resolve(o.GetLowest(), *cmp.Or(o.Stable, &o.Next), o.GetAtTime())
}

// LogOffsets returns a topic's offsets as the service Log has them.
func LogOffsets(o *logv1.TopicOffsetsResponse) *logv1.GetOffsetsResponse {
	return &logv1.GetOffsetsResponse{
		Lowest: o.GetLowest(), Next: o.GetNext(), AtTime: o.AtTime, AtLast: o.AtLast, Stable: o.Stable, RangeEnd: o.RangeEnd, StableCause: o.GetStableCause(),
	}
}

// TopicOffsets is the reverse of LogOffsets.
func TopicOffsets(o *logv1.GetOffsetsResponse) *logv1.TopicOffsetsResponse {
	return &logv1.TopicOffsetsResponse{
		Lowest: o.GetLowest(), Next: o.GetNext(), AtTime: o.AtTime, AtLast: o.AtLast, Stable: o.Stable, RangeEnd: o.RangeEnd, StableCause: o.GetStableCause(),
	}
}
