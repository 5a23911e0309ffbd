package e2e_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The cluster refuses a request id that was already used for a different record. This holds through a proxy, directly
// at the leader, and after a leadership transfer.
func TestAReusedRequestIDIsRefused(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	try := func(c logv1.LogClient, value string) (uint64, error) {
		ctx := metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", "1")
		resp, err := c.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
		return resp.GetOffset(), err
	}
	proxied := logv1.NewLogClient(w.naive())
	proxiedOffset, err := try(proxied, "proxied")
	require.NoError(t, err)
	directOffset, err := try(logv1.NewLogClient(w.dial("client", w.leader())), "direct")
	require.NoError(t, err)
	requireRefused := func() {
		leader := w.leader()
		for _, c := range []struct {
			log   logv1.LogClient
			value string
			at    uint64
		}{{proxied, "proxied", proxiedOffset}, {logv1.NewLogClient(w.dial("client", leader)), "direct", directOffset}} {
			_, err := try(c.log, "another")
			info, _ := apierr.From(err)
			require.ErrorIs(t, info.Err(), apierr.RequestIDReused{Offset: c.at}, "%s: %v", c.value, err)
			off, err := try(c.log, c.value)
			require.NoError(t, err, c.value)
			require.Equal(t, c.at, off, c.value)
		}
	}
	requireRefused()
	w.transferLeadership()
	requireRefused()
	resp, err := proxied.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetNext())
}
