package lockstep_test

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/rpc/lockstep"
	"github.com/logd-io/logd/internal/testutil"
)

// flood is a stream that always has a request.
type flood struct {
	grpc.ServerStream
	received int
}

func (f *flood) RecvMsg(any) error { f.received++; return nil }

func TestNoRequestIsReadDuringAResponse(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		stop, end := context.WithCancelCause(t.Context())
		defer end(nil)
		stream, answered := new(flood), 0
		err := lockstep.Serve(stop, stream, func(f func()) { go f() }, func(*int) error {
			answered++
			if answered == 3 {
				end(io.ErrClosedPipe)
			}
			synctest.Wait()
			require.Equal(t, answered, stream.received)
			return nil
		})
		require.ErrorIs(t, err, io.ErrClosedPipe)
		require.Equal(t, 3, answered)
	})
}
