package scan

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// catchingUp is a topic whose follower gets one more record before each call of Offsets.
type catchingUp struct{ *fakeTopic }

func (c catchingUp) Offsets(ctx context.Context, at *syntax.Start) (*logv1.TopicOffsetsResponse, error) {
	c.follower.Next = min(c.follower.Next+1, c.Next)
	return c.fakeTopic.Offsets(ctx, at)
}

func TestALinearizableHistoryHasTheLeadersBounds(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		f := newTopic(0, 20)
		bounds := func(src Source, from, until *syntax.Start) []uint64 {
			f.follower = &Span{TopicID: f.TopicID, Next: 10}
			req := &logv1.ReadKeyRangeRequest{Linearizable: true}
			require.NoError(t, SetKeyRange(t.Context(), src, req, *from, until))
			return []uint64{req.GetOffset(), req.GetUntil()}
		}
		require.Equal(t, []uint64{0, 20}, bounds(catchingUp{f}, offset(0), second(99)))
		require.Equal(t, []uint64{15, 18}, bounds(catchingUp{f}, second(15), second(18)))
		require.Equal(t, []uint64{3, 20}, bounds(f, second(3), &syntax.Start{FromEnd: true}))

		err := SetKeyRange(t.Context(), f, &logv1.ReadKeyRangeRequest{Linearizable: true}, *offset(0), second(15))
		require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err))
		require.NoError(t, SetKeyRange(t.Context(), f, &logv1.ReadKeyRangeRequest{}, *offset(0), second(15)))
	})
}
