package sim

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// rollingWriters is the number of writers during a rolling restart. Each writes one record at a time.
	rollingWriters = 4
	// rollingDeadline is how long a writer waits for an outcome.
	rollingDeadline = 5 * time.Second
	// rollingDowntime is how long each node is down.
	rollingDowntime = 16 * time.Second
)

// rollingRestart restarts the nodes as an operator does, each as soon as the previous one is ready again. It
// returns the number of records written, and of outcomes that the writers did not learn in time. One node has a
// slow disk, and so takes seconds to catch up.
func rollingRestart(t *testing.T) (written, unknown int64) {
	inBubble(t, func() {
		w := newWorld(simOptions{seed: 1, configureHost: func(h *simHost) {
			h.segment, h.cache, h.checkpoint, h.syncTime = 1<<20, 1<<20, 4096, 50*time.Microsecond
			if h.id == simID(2, 1) {
				h.syncTime = 100 * time.Millisecond
			}
		}})
		w.heartbeat, w.net.delay = 5*time.Second, 2*time.Millisecond
		w.boot(3)
		for w.leader() == nil && w.pause(50*time.Millisecond) {
		}
		var done, lost atomic.Int64
		var writers sync.WaitGroup
		for i := range rollingWriters {
			writers.Go(func() {
				for n := 0; w.pause(20 * time.Millisecond); n++ {
					switch err := w.write(fmt.Sprintf("%d/%d", i, n)); {
					case err == nil:
						done.Add(1)
					case errors.Is(err, apierr.OutcomeUnknown{}) || errors.Is(err, context.DeadlineExceeded):
						lost.Add(1)
					}
				}
			})
		}
		w.pause(time.Second)
		for _, i := range []int{1, 2, 0} {
			w.restart(w.all()[i])
		}
		close(w.stop)
		writers.Wait()
		require.Nil(t, w.o.found)
		for _, h := range w.all() {
			h.kill()
		}
		w.reaped.Wait()
		written, unknown = done.Load(), lost.Load()
	})
	return written, unknown
}

// write appends one record through the leader and waits for the outcome.
func (w *world) write(msg string) error {
	l := w.leader()
	if l == nil {
		return &replica.NotLeaderError{}
	}
	x, err := l.r.Submit(replica.LegacyBatch(1, framed(msg), time.Now().UnixNano()))
	if err != nil {
		return err
	}
	_, err = waitFor(x, rollingDeadline)
	return err
}

// restart stops a node as SIGTERM does, and starts it again. It returns when the node is ready.
func (w *world) restart(h *simHost) {
	n := w.running(h)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if n.r.View().IsLeader {
		_ = n.r.Transfer(ctx, "") // an election follows if it fails
	}
	h.kill()
	w.pause(rollingDowntime)
	h.start()
	for n = w.running(h); ; {
		changed := n.r.Changes()
		if n.r.View().Ready {
			return
		}
		select {
		case <-changed:
		case <-w.o.stop:
			return
		}
	}
}

// Restarting each node once the previous one is ready keeps a majority up to date, so every writer learns the
// outcome of its records.
func TestARollingRestartByReadiness(t *testing.T) {
	written, unknown := rollingRestart(t)
	t.Logf("%d written", written)
	require.Greater(t, written, int64(1000))
	require.Zero(t, unknown)
}
