package produce_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/joberr"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestScheduleThroughFailoversInFormat5(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Format = 5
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

func TestAddedJobsThroughFailoversInFormat5(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b")
		c.Format = 5
		c.Lead("a")
		p, ended, ids := forwardtest.NewProxy(t, c, nil), make(chan []*logv1.AddJobResult), map[string]bool{}
		req := &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{{Topic: "t", RequestId: "1"}, {Topic: "t"}}}
		// add makes a call whose attempts, each at another leader, get these errors or responses.
		add := func(replies ...any) []*logv1.AddJobResult {
			c.Lead("a")
			go func() {
				resp, err := logv1.NewJobsClient(p.Conn).Add(t.Context(), req)
				assert.NoError(t, err)
				ended <- resp.GetResults()
			}()
			for i, reply := range replies {
				nodes := []string{"a", "b"}
				call := c.Nodes[nodes[i%2]].Next(new(logv1.AddJobsRequest))
				ids[metadata.ValueFromIncomingContext(call.Context(), record.MetadataRawRequestID)[0]] = true
				if err, ok := reply.(error); ok {
					call.End(err)
				} else {
					call.Answer(&logv1.AddJobsResponse{Results: reply.([]*logv1.AddJobResult)}, 42)
				}
				synctest.Wait()
				c.Lead(nodes[(i+1)%2])
			}
			return <-ended
		}
		type results = []*logv1.AddJobResult
		fresh, known := &logv1.AddJobResult{Offset: 7}, &logv1.AddJobResult{Offset: 7, Duplicate: true}
		refused := func(err error) *logv1.AddJobResult { return &logv1.AddJobResult{Error: joberr.Message(err)} }

		got := add(forwardtest.ErrCut, results{known, known})
		require.True(t, got[0].Duplicate, "the client may have used its id before")
		require.False(t, got[1].Duplicate)
		require.EqualValues(t, 42, p.Forwarder.Sessions.Shared().Position())

		got = add(results{fresh, refused(apierr.NotSent{})}, results{known, fresh})
		require.False(t, got[0].Duplicate)
		require.Nil(t, got[1].Error)

		got = add(forwardtest.ErrCut, results{refused(apierr.RequestIDReused{}), refused(apierr.PermissionDenied{})})
		require.Equal(t, "REQUEST_ID_REUSED", got[0].Error.Reason)
		require.Equal(t, "OUTCOME_UNKNOWN", got[1].Error.Reason)

		got = add(results{fresh, refused(apierr.NotSent{})}, forwardtest.ErrCut, apierr.PermissionDenied{})
		require.EqualValues(t, 7, got[0].Offset)
		require.Equal(t, "OUTCOME_UNKNOWN", got[1].Error.Reason)

		require.Len(t, ids, 4, "the attempts of a call share a request id")
		_, err := logv1.NewJobsClient(p.Conn).Add(metadata.AppendToOutgoingContext(t.Context(), record.MetadataRequestID, "id"), req)
		require.ErrorContains(t, err, "omit the id of the call")
	})
}
