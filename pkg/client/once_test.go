package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// scriptedClient returns a client whose calls have these outcomes in turn. The last outcome repeats, and nil
// means offset 7. ids collects the request id of each call. A read finds record 1.
func scriptedClient(t *testing.T, ids *[]string, outcomes ...error) *client.Client {
	c, err := client.Dial("127.0.0.1:1", nil, grpc.WithUnaryInterceptor(
		func(ctx context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
			if read, ok := reply.(*logv1.ConsumeResponse); ok {
				read.Record = record(1)
				return nil
			}
			md, _ := metadata.FromOutgoingContext(ctx)
			*ids = append(*ids, md.Get("logd-request-id")...)
			err := outcomes[0]
			if len(outcomes) > 1 {
				outcomes = outcomes[1:]
			}
			reply.(*logv1.ProduceResponse).Offset = 7
			return err
		}))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// A record whose outcome is not known is sent again, with its id.
func TestProduceOnceRepeats(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var ids []string
		c := scriptedClient(t, &ids, apierr.OutcomeUnknown{}, apierr.Overloaded{RetryAfter: 3 * time.Second}, apierr.NotSent{},
			status.Error(codes.Unavailable, "the connection broke"), nil)
		began := time.Now()
		offset, err := c.ProduceOnce(t.Context(), "a", record(0))
		require.NoError(t, err)
		require.EqualValues(t, 7, offset)
		require.Equal(t, []string{"a", "a", "a", "a", "a"}, ids)
		require.Equal(t, 100*time.Millisecond+3*time.Second+400*time.Millisecond+800*time.Millisecond, time.Since(began))
	})
}

func TestProduceOnceStopsAtAPermanentErrorOrTheDeadline(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		for _, final := range []error{
			apierr.Invalid{Field: "record"}, apierr.PermissionDenied{}, status.Error(codes.Unavailable, "tls: bad certificate"),
			status.Error(codes.Internal, "unknown failure"), apierr.OutcomeUnknown{Topic: "t"},
		} {
			var ids []string
			_, err := scriptedClient(t, &ids, final).ProduceOnce(t.Context(), "a", record(0))
			require.ErrorIs(t, err, final)
			require.Len(t, ids, 1)
		}
		var ids []string
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := scriptedClient(t, &ids, apierr.OutcomeUnknown{}).ProduceOnce(ctx, "a", record(0))
		require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err), "the caller gets the last attempt's error, not the context's")
		require.Greater(t, len(ids), 50)

		_, err = scriptedClient(t, &ids, apierr.OutcomeUnknown{}, apierr.NotSent{}, apierr.PermissionDenied{}).ProduceOnce(t.Context(), "a", record(0))
		require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err), "the first attempt may have appended the record")
	})
}

func TestARequestIDThatGRPCCannotCarryIsInvalid(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var ids []string
		for _, id := range []string{"bestellung-ä", "order-1\r", "\xff"} {
			_, err := scriptedClient(t, &ids, nil).ProduceOnce(t.Context(), id, record(0))
			require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), "%q", id)
		}
		require.Empty(t, ids)
	})
}
