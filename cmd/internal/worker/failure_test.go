package worker

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestOnlyTheRecordsOwnFailureCostsAnAttempt(t *testing.T) {
	for _, c := range []struct {
		script  string
		maxTime time.Duration
		stop    time.Duration // from the command's end to the worker's signal
		want    error         // nil: a failed attempt
	}{
		{script: "exit 1", want: client.ErrRelease},
		{script: "exit 1", stop: 50 * time.Millisecond, want: client.ErrRelease},
		{script: "exit 1", stop: time.Second},
		{script: "kill $$", stop: time.Second, want: client.ErrRelease},
		{script: "exit 143", stop: time.Second, want: client.ErrRelease},
		{script: "kill $$", stop: time.Minute},
		{script: "exit 65", want: client.ErrGiveUp},
		{script: "sleep 600", maxTime: 200 * time.Millisecond},
	} {
		p := Program{Args: []string{"sh", "-c", c.script}, MaxTime: c.maxTime, Stderr: io.Discard}
		failure := p.run(t.Context(), nil, nil)
		testutil.Bubble(t, func(t *testing.T) {
			w := &worker{Options: Options{GiveUpCodes: []int{65, 137}, Warnf: t.Logf}}
			ctx, cancel := context.WithTimeout(t.Context(), c.stop)
			defer cancel()
			got := w.judge(ctx, new(logv1.Delivery), failure)
			require.Error(t, got)
			for _, verdict := range []error{client.ErrRelease, client.ErrGiveUp} {
				require.Equal(t, errors.Is(c.want, verdict), errors.Is(got, verdict), "%+v: %v", c, got)
			}
		})
	}
}
