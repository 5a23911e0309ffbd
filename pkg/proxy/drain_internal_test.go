package proxy

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// sendHook is a stream that calls a function in place of sending.
type sendHook struct {
	grpc.ServerStream
	onSend func()
}

func (s sendHook) SendMsg(any) error { s.onSend(); return nil }

func TestADrainWaitsForAnAckAndNotForItsReader(t *testing.T) {
	e := newDrainer()
	var openCounts []int64
	recordOpen := func() { openCounts = append(openCounts, e.open.calls.Load()) }
	info := &grpc.StreamServerInfo{FullMethod: logv1.Topics_AckStream_FullMethodName}
	require.NoError(t, e.stream(nil, sendHook{onSend: recordOpen}, info, func(_ any, ss grpc.ServerStream) error {
		recordOpen()
		return ss.SendMsg(nil)
	}))
	recordOpen()
	require.Equal(t, []int64{1, 0, 0}, openCounts)
}
