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
	sends func()
}

func (s sendHook) SendMsg(any) error { s.sends(); return nil }

func TestADrainWaitsForAnAckAndNotForItsReader(t *testing.T) {
	e := newEndings()
	var awaited []int64
	look := func() { awaited = append(awaited, e.open.calls.Load()) }
	info := &grpc.StreamServerInfo{FullMethod: logv1.Topics_AckStream_FullMethodName}
	require.NoError(t, e.stream(nil, sendHook{sends: look}, info, func(_ any, ss grpc.ServerStream) error {
		look()
		return ss.SendMsg(nil)
	}))
	look()
	require.Equal(t, []int64{1, 0, 0}, awaited)
}
