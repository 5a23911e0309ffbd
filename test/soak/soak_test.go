package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/gobuild"
)

// TestSoakSample is a short version of the soak that `make soak` runs for ten minutes.
func TestSoakSample(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-race runs it")
	}
	bin := t.TempDir()
	require.NoError(t, gobuild.Programs(bin))
	ctx, cancel := context.WithTimeoutCause(t.Context(), 5*time.Minute, errors.New("the test took too long"))
	defer cancel()
	// A machine that runs other tests meanwhile is slow to elect a leader.
	s := soak{
		bin: bin, dir: t.TempDir(), duration: 20 * time.Second, heartbeat: time.Second, hold: time.Minute,
		memorySlack: 256 << 20, rate: 300, seed: 1, out: t.Output(),
	}
	require.NoError(t, s.run(ctx))
	require.Positive(t, s.counts.restarts.Load())
	require.Positive(t, s.counts.hostile.Load())
}
