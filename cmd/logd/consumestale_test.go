package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil/memlog"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// laggingLog reports the offsets of a follower that has only the first record.
type laggingLog struct {
	*memlog.Log
	hasLeader bool
}

func (laggingLog) GetOffsets(context.Context, *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	return &logv1.GetOffsetsResponse{Next: 1}, nil
}

func (l laggingLog) Consume(ctx context.Context, req *logv1.ConsumeRequest) (*logv1.ConsumeResponse, error) {
	if !l.hasLeader || !req.GetLinearizable() {
		return nil, apierr.Behind{Visible: 1}
	}
	return l.Log.Consume(ctx, req)
}

func TestOnlyALeaderPutsAnOffsetBeyondTheLog(t *testing.T) {
	consumeFrom := func(offset string, hasLeader bool) result {
		addr := serve(t, func(s *grpc.Server) { logv1.RegisterLogServer(s, laggingLog{memlog.Of("a", "b", "c", "d"), hasLeader}) })
		return logd(t, "", "consume", "-address", addr, "-from", offset)
	}
	require.Equal(t, result{0, "c\nd\n", ""}, consumeFrom("2", true))
	require.Equal(t, result{}, consumeFrom("4", true))
	require.Contains(t, consumeFrom("5", true).stderr, "offset 5 is outside the log, which has [0, 4)")

	got := consumeFrom("2", false)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "cannot tell whether offset 2 exists")
	require.NotContains(t, got.stderr, "outside")
}
