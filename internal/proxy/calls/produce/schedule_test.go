package produce_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestScheduleThroughFailovers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Lead("a")
		p, ended, ids := forwardtest.NewProxy(t, c, nil), make(chan error), map[string]int{}
		req := &logv1.ScheduleRequest{
			Parts: []*logv1.TopicRecords{{Topic: "t", Records: []*logv1.Record{{Value: make([]byte, 100_000)}}}}, Due: &logv1.ScheduleRequest_At{At: 1},
		}
		attempt := func(node string) *forwardtest.Call {
			var got logv1.ScheduleRequest
			call := c.Nodes[node].Next(&got)
			require.True(t, proto.Equal(req, &got))
			ids[metadata.ValueFromIncomingContext(call.Context(), record.MetadataRawRequestID)[0]]++
			return call
		}
		// retryAfter starts a call whose first attempt ends with err, and returns its attempt at the next leader.
		retryAfter := func(err error) *forwardtest.Call {
			c.Lead("a")
			go func() {
				_, err := logv1.NewJobsClient(p.Conn).Schedule(t.Context(), req)
				ended <- err
			}()
			attempt("a").End(err)
			synctest.Wait()
			c.Lead("b")
			return attempt("b")
		}

		retryAfter(forwardtest.ErrCut).Answer(&logv1.ProduceBatchResponse{Offsets: []uint64{7}}, 42)
		require.NoError(t, <-ended)
		require.EqualValues(t, 42, p.Forwarder.Sessions.Shared().Position())

		retryAfter(apierr.Draining{}).End(apierr.PermissionDenied{Why: "no"})
		require.Equal(t, codes.PermissionDenied, status.Code(<-ended))

		retryAfter(apierr.OutcomeUnknown{}).End(apierr.PermissionDenied{})
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, <-ended)

		partial := apierr.OutcomeUnknown{Topic: "t", Offset: 3}
		retryAfter(apierr.Draining{}).End(partial)
		require.ErrorContains(t, <-ended, partial.Error(), "no further attempt can tell more")

		require.Len(t, ids, 4, "the attempts of a call share a request id")
	})
}
