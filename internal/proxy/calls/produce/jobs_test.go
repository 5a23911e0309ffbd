package produce_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// addWhileIndexing adds a job to each of three topics. The leader appends the first, refuses the second, and asks for the third
// again. onRetry runs before each later batch.
func addWhileIndexing(ctx context.Context, t *testing.T, s fixture, onRetry func() error) []*logv1.AddJobResult {
	s.Refuse("denied", apierr.PermissionDenied{})
	s.Refuse("indexing", apierr.NotSent{Why: "indexing"})
	batches := 0
	s.a.Set(func() {
		s.a.OnAppend = func(r *nodev1.AppendRequest) error {
			batches++
			if batches == 1 {
				return nil
			}
			assert.Len(t, r.Parts, 1, "only the job that has to wait is sent again")
			return onRetry()
		}
	})
	job := func(topic, id string) *logv1.NewJob {
		return &logv1.NewJob{Topic: topic, RequestId: id, Record: &logv1.Record{Value: []byte("v")}}
	}
	resp, err := logv1.NewJobsClient(s.p.Conn).Add(ctx, &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{job("t", ""), job("denied", "1"), job("indexing", "2")}})
	require.NoError(t, err)
	require.Nil(t, resp.Results[0].Error)
	require.NotNil(t, resp.Results[1].Error)
	require.Equal(t, []string{"v"}, s.TopicValues("t"), "a job without a request id is not repeated")
	return resp.Results
}

func TestOnlyTheJobsThatTheLeaderAsksForAreSentAgain(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		got := addWhileIndexing(t.Context(), t, s, func() error { s.Refuse("indexing", nil); return nil })
		require.Nil(t, got[2].Error)
		require.Equal(t, []string{"v"}, s.TopicValues("indexing"))
	})
	withFixture(t, nil, func(t *testing.T, s fixture) {
		got := addWhileIndexing(t.Context(), t, s, func() error { return nil })
		require.EqualValues(t, apierr.ReasonNotSent, got[2].Error.Reason)
	})
	withFixture(t, nil, func(t *testing.T, s fixture) {
		got := addWhileIndexing(t.Context(), t, s, func() error { return forwardtest.ErrCut })
		require.EqualValues(t, apierr.ReasonOutcomeUnknown, got[2].Error.Reason, "the earlier refusal says nothing of the lost attempt")
		time.Sleep(2 * relay.MaxBackoff) // the appender drops the batch before its next try
	})
}

// A leader refuses a group that does not fit into its batch any more, once the records have their due times.
func TestABatchLeavesSpaceForDueTimes(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		const calls, records = 40, 1000
		s.a.Set(func() {
			s.a.OnAppend = func(r *nodev1.AppendRequest) error {
				size := int(r.Count) * (record.Overhead + record.WriterBytes("local") + record.DueBytes)
				for _, p := range r.Parts {
					size += len(p.Records)
				}
				assert.LessOrEqual(t, size, record.MaxProduceBatch)
				return nil
			}
		})
		req := &logv1.ScheduleRequest{Parts: []*logv1.TopicRecords{{Topic: "t"}}, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: 1}}
		for range records {
			req.Parts[0].Records = append(req.Parts[0].Records, new(logv1.Record))
		}
		s.Lead("")
		ended := make(chan error)
		for range calls {
			go func() {
				_, err := logv1.NewJobsClient(s.p.Conn).Schedule(t.Context(), req)
				ended <- err
			}()
		}
		synctest.Wait()
		s.Lead("a")
		for range calls {
			require.NoError(t, <-ended)
		}
		require.Less(t, len(s.Batches), calls, "calls share batches")
	})
}
