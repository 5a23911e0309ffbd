package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/jobbatch"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestAddedJobsAreRetriedUnderTheSameIDs(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var added []client.Added
		go func() {
			var err error
			added, err = s.client.Topic("t").Add(s.ctx,
				client.NewJob{RequestID: "1", Priority: 2}, client.NewJob{Due: client.After(time.Hour)}, client.NewJob{RequestID: "3", Unique: true})
			s.ended <- err
		}()
		response := func(err error) *logv1.AddJobsResponse {
			return &logv1.AddJobsResponse{Results: []*logv1.AddJobResult{{Offset: 4, Duplicate: true}, {Offset: 5, Duplicate: true}, {Error: jobbatch.ErrorMessage(err)}}}
		}
		jobs := s.respond(errUnavailable).(*logv1.AddJobsRequest).Jobs
		id := jobs[1].RequestId
		require.NotEmpty(s, id)
		require.EqualValues(s, 2, jobs[0].GetPriority())
		require.EqualValues(s, 3_600_000, jobs[1].GetDelayMs())
		require.NotNil(s, jobs[2].Condition)
		s.respond(response(apierr.Overloaded{}))
		require.Equal(s, id, s.respond(response(apierr.KeyConflict{Key: "k"})).(*logv1.AddJobsRequest).Jobs[1].RequestId)
		err := <-s.ended
		require.Equal(s, apierr.ReasonConflict, apierr.ReasonOf(err))
		require.Equal(s, []client.Added{{Offset: 4, Duplicate: true}, {Offset: 5}, {Err: err}}, added)
	})
}

func TestAddedJobsAreRefusedWithARemedy(t *testing.T) {
	withFixture(t, func(s *fixture) {
		for want, job := range map[string]client.NewJob{
			`like 3, not "-1"`: {Priority: -1}, `not "257"`: {Priority: 257}, "in hex": {RequestID: "\xff"},
			"either a priority or a due time": {Priority: 1, Due: client.After(time.Hour)},
		} {
			_, err := s.client.Topic("t").Add(s.ctx, job)
			require.ErrorContains(s, err, want)
		}
		go func() {
			_, err := s.client.Topic("t").AddDone(s.ctx, "receipt", client.NewJob{})
			s.ended <- err
		}()
		s.wantDone("receipt", apierr.AlreadyDone{})
		require.Equal(s, apierr.ReasonAlreadyDone, apierr.ReasonOf(<-s.ended))
	})
}
