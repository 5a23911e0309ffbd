// Package throttletest checks the refusals of a node or a proxy that limits its clients.
package throttletest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/apierr"
)

// RequireOverloaded fails the test unless err is an OVERLOADED refusal, and returns how long the
// refusal tells the client to wait.
func RequireOverloaded(t *testing.T, err error) time.Duration {
	t.Helper()
	require.Equal(t, "ResourceExhausted", status.Code(err).String(), "%v", err)
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(err))
	info, _ := apierr.From(err)
	require.Positive(t, info.RetryAfter())
	return info.RetryAfter()
}
