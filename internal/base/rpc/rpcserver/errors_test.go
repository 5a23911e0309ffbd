package rpcserver_test

import (
	"fmt"
	"strings"
	"testing"

	connectrpc "connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestTheNameOfItsCodeStandsInForAMissingReason(t *testing.T) {
	for c := codes.Canceled; c <= codes.Unauthenticated; c++ {
		require.Equal(t, strings.ToUpper(connectrpc.Code(c).String()), rpcserver.ReasonOf(apierr.Info{Code: c}))
	}
	require.Equal(t, "DRAINING", rpcserver.ReasonOf(apierr.Info{Code: codes.Unavailable, Reason: apierr.ReasonDraining}))
}

func TestATooLargeRequestIsFinal(t *testing.T) {
	err := rpcserver.TooLarge("the message", 20, 10)
	require.ErrorContains(t, err, "the message of 20 bytes exceeds the limit of 10 bytes")
	require.ErrorContains(t, err, fmt.Sprintf("a record above %d KiB", record.MaxBytes>>10))
	require.False(t, apierr.CanRetryIdempotent(err))
	require.ErrorContains(t, rpcserver.TooLarge("the body", rpcserver.UnknownSize, 10), "the body exceeds")
}
