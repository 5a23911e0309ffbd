package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// TestSoakSample is a short version of the soak that `make test-soak` runs for ten minutes.
func TestSoakSample(t *testing.T) {
	suite.Join(t, "e2e")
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

// emptyLog is a log whose consume streams never get a record.
type emptyLog struct {
	logv1.UnimplementedLogServer
	onStream func()
}

func (l emptyLog) ConsumeStream(_ *logv1.ConsumeRequest, stream logv1.Log_ConsumeStreamServer) error {
	l.onStream()
	<-stream.Context().Done()
	return stream.Context().Err()
}

func TestSlowReaderAtTheEndOfTheLogStopsWithTheLoad(t *testing.T) {
	ctx := testutil.Context(t, 20*time.Second)
	load, stop := context.WithCancel(ctx)
	defer stop()
	srv, lis := grpc.NewServer(), testutil.Listen(t)
	logv1.RegisterLogServer(srv, emptyLog{onStream: stop})
	testutil.Serve(t, srv, lis)
	s := soak{proxy: &harness.Proxy{Addr: lis.Addr().String()}}
	require.NoError(t, s.readSlowly(ctx, load))
	require.NoError(t, ctx.Err())
}
