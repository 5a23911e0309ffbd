package consume_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// A follower's message takes long. The proxy waits for it while that node's bytes arrive, but not for ever.
func TestAReadWaitsOnABusyLink(t *testing.T) {
	for name, tc := range map[string]struct {
		perSecond   int64
		takes, want time.Duration
		isStream    bool
	}{
		"a stream on a slow link":   {64 << 10, 8 * time.Second, 8 * time.Second, true},
		"a call on a slow link":     {64 << 10, 4 * time.Second, 4 * time.Second, false},
		"a call that is stuck":      {64 << 10, time.Hour, 5 * time.Second, false},
		"a stream of a silent node": {100, time.Hour, time.Second, true},
		"a call to a silent node":   {100, time.Hour, time.Second, false},
		"a stream that is stuck":    {64 << 10, time.Hour, time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			withTopics(t, nil, func(t *testing.T, w *topicFixture) {
				w.FillTopic("t", 1)
				req := &logv1.TopicConsumeRequest{Topic: "t", TopicId: w.TopicID("t")}
				_, err := w.p.Topics.Consume(w.ctx, req) // the proxy learns the session's position
				require.NoError(t, err)

				w.b.Freeze()
				defer time.AfterFunc(tc.takes, w.b.Thaw).Stop()
				ctx, cancel := context.WithCancel(w.ctx)
				defer cancel()
				go func() {
					for wait.Sleep(ctx, time.Second/10) == nil {
						w.b.Sent.Add(tc.perSecond / 10)
					}
				}()
				began := time.Now()
				if tc.isStream {
					_, err = w.tail("t", 0).Recv()
				} else {
					_, err = w.p.Topics.Consume(ctx, req)
				}
				require.NoError(t, err)
				require.InDelta(t, tc.want, time.Since(began), float64(time.Second/2))
			})
		})
	}
}
