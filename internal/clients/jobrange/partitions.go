package jobrange

import (
	"context"
	"math"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// IsTime reports whether at counts no offsets, and so has a meaning in all partitions.
func IsTime(at syntax.Start) bool { return !at.Exact && at.Last == 0 }

// NeedsTime reports whether a search for at has failed only because the topic has several partitions. The leader then takes a time.
func NeedsTime(err error, at syntax.Start) bool {
	return IsTime(at) && apierr.ReasonOf(err) == apierr.ReasonPartitioned
}

// UnixNano returns the field time of a request, for a point that IsTime accepts.
func UnixNano(at syntax.Start) int64 {
	switch {
	case at.FromEnd:
		return math.MaxInt64
	case at.Time.IsZero():
		return 0
	}
	return *at.UnixNano()
}

// TimeOf is UnixNano, but counts a duration back from the cluster's time. A local clock that is ahead would take new records for
// old ones.
func TimeOf(ctx context.Context, call Call, topic string, at syntax.Start) (int64, error) {
	if at.Ago == 0 {
		return UnixNano(at), nil
	}
	now, err := Now(ctx, call, topic)
	if byCluster := now.Add(-at.Ago); byCluster.Sub(at.Time).Abs() > time.Minute {
		at.Time = byCluster
	}
	return UnixNano(at), err
}

// Now returns the cluster's time. The topic has several partitions.
func Now(ctx context.Context, call Call, topic string) (time.Time, error) {
	o := new(logv1.TopicOffsetsResponse)
	err := call(ctx, logv1.Jobs_GetOffsets_FullMethodName, &logv1.TopicOffsetsRequest{Topic: record.PartitionName(topic, 0)}, o)
	return time.Unix(0, o.GetNow()), err
}
