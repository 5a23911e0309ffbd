package jobrange

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// leaderV5 ignores previews. Its topic "one" has pinned jobs from offset 2 on, and records in [5, 9).
func leaderV5(_ context.Context, _ string, req, resp proto.Message) error {
	switch req := req.(type) {
	case *logv1.ListTopicsRequest:
		proto.Merge(resp, &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: "one", Lowest: 5, Next: 9}}})
	case *logv1.TopicOffsetsRequest:
		if req.GetTopic() == "many" {
			return apierr.Partitioned{Topic: "many", Partitions: 2}.GRPCStatus().Err()
		}
		proto.Merge(resp, &logv1.TopicOffsetsResponse{TopicId: 7, Lowest: 2, Next: 9, AtTime: new(uint64(3)), Now: 1000})
	}
	return nil
}

func TestAMoveWorksWithALeaderOfV5(t *testing.T) {
	locate := func(kind Kind, topic string, at syntax.Start) *Move {
		m := &Move{Kind: kind, Topic: topic, Name: "c"}
		require.NoError(t, m.Locate(t.Context(), leaderV5, at))
		return m
	}
	amongPins := syntax.Start{Time: time.Unix(0, 500)}
	require.EqualValues(t, 3, locate(Purge, "one", amongPins).PurgeRequest().GetBefore())
	require.EqualValues(t, 3, locate(QueueRewind, "one", amongPins).QueueRequest().GetOffset())
	require.EqualValues(t, 5, locate(CursorRewind, "one", amongPins).CursorRequest().GetOffset())
	require.Zero(t, locate(Trim, "one", amongPins).TrimRequest().GetBefore())
	require.EqualValues(t, 9, locate(Trim, "one", syntax.Start{FromEnd: true}).TrimRequest().GetBefore())
	require.EqualValues(t, 900, locate(Purge, "many", syntax.Start{Time: time.Now(), Ago: 100}).PurgeRequest().GetTime())
}

// The leader may change between a preview and its call. One of v0.5.0 takes a purge without an offset for a purge of all jobs.
func TestOffsetsComeWithAPlainOne(t *testing.T) {
	m := Move{Offsets: []uint64{0, 4}}
	require.NotNil(t, m.PurgeRequest().Before)
	require.NotNil(t, m.QueueRequest().Offset)
}
