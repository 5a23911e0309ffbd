package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// The cluster refuses a request id that was already used for a different record. This holds through a proxy, directly
// at the leader, and after a leadership transfer.
func TestAReusedRequestIDIsRefused(t *testing.T) {
	w := start(t)
	try := func(c logv1.LogClient, value string) (uint64, error) {
		ctx := metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", "1")
		resp, err := c.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
		return resp.GetOffset(), err
	}
	proxied := logv1.NewLogClient(w.naive())
	proxiedOffset, err := try(proxied, "proxied")
	require.NoError(t, err)
	var directOffset uint64
	w.underOneLeader(func(leader *harness.Node) error {
		directOffset, err = try(logv1.NewLogClient(w.dial("client", leader)), "direct")
		return err
	})
	requireRefused := func() {
		w.underOneLeader(func(leader *harness.Node) error {
			for _, c := range []struct {
				log   logv1.LogClient
				value string
				at    uint64
			}{{proxied, "proxied", proxiedOffset}, {logv1.NewLogClient(w.dial("client", leader)), "direct", directOffset}} {
				_, err := try(c.log, "another")
				if info, _ := apierr.From(err); !errors.Is(info.Err(), apierr.RequestIDReused{Offset: c.at}) {
					return fmt.Errorf("%s: %w", c.value, cmp.Or(err, errors.New("another record was acknowledged")))
				}
				if off, err := try(c.log, c.value); err != nil || off != c.at {
					return fmt.Errorf("%s again: offset %d, %w", c.value, off, err)
				}
			}
			return nil
		})
	}
	requireRefused()
	w.underOneLeader(w.requestTransfer)
	requireRefused()
	resp, err := proxied.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetNext())
}
