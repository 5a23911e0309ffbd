package consumers

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/testutil"
)

func TestAWaitEndsBeforeItsConnectionOrDeadline(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &Service{ConnectionAge: time.Hour, AgeGrace: time.Minute}
		for _, tc := range []struct{ age, deadline, want time.Duration }{
			{0, time.Minute, 59 * time.Second},
			{0, time.Second, 900 * time.Millisecond},
			{0, time.Millisecond, 0},
			{53 * time.Minute, time.Hour, 119 * time.Second},
			{65 * time.Minute, time.Hour, 59 * time.Second},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), tc.deadline)
			require.Equal(t, tc.want, s.longestWait(ctx, call.Caller{Connected: time.Now().Add(-tc.age)}), tc)
			cancel()
		}
	})
}
