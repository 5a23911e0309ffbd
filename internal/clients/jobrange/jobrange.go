// Package jobrange finds the offsets for a purge, a rewind or a trim, for the Go client, the commands and the HTTP API.
// A reader's search does not serve them: it stops at the topic's lowest offset, and pinned jobs lie below that.
package jobrange

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Call makes a unary call to a proxy or the leader.
type Call func(ctx context.Context, method string, req, resp proto.Message) error

// Over returns the Call that uses conn.
func Over(conn grpc.ClientConnInterface) Call {
	return func(ctx context.Context, method string, req, resp proto.Message) error {
		return conn.Invoke(ctx, method, req, resp)
	}
}

// Point is an offset in a topic whose jobs lie in [Lowest, Next).
type Point struct {
	TopicID, Lowest, Next, Offset uint64
	// Start is Offset for a rewind. Counted from the end, it never passes an open record, or the queue would skip the jobs of a later commit.
	Start uint64
	Gaps  []*logv1.OffsetRange
}

// Locate returns the point that at names. No job from at on lies below its offset.
func Locate(ctx context.Context, call Call, topic string, at syntax.Start) (Point, error) {
	o := new(logv1.TopicOffsetsResponse)
	err := call(ctx, logv1.Jobs_GetOffsets_FullMethodName, apiconf.OffsetsRequest(topic, &at), o)
	if err != nil {
		return Point{}, err
	}
	// A local clock that is ahead would take new records for old ones.
	if byCluster := time.Unix(0, o.GetNow()).Add(-at.Ago); at.Ago > 0 && byCluster.Sub(at.Time).Abs() > time.Minute {
		return Locate(ctx, call, topic, syntax.Start{Time: byCluster})
	}
	offset := at.Resolve(o.GetLowest(), o.GetNext(), o.GetAtTime())
	if o.AtLast != nil {
		offset = o.GetAtLast()
	}
	start := offset
	if at.FromEnd && o.Stable != nil {
		start = min(offset, o.GetStable())
	}
	return Point{o.GetTopicId(), o.GetLowest(), o.GetNext(), offset, start, o.GetGaps()}, nil
}
