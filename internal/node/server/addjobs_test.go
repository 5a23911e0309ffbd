package server_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func jobWithID(topic, id, value string) *logv1.NewJob {
	return &logv1.NewJob{Topic: topic, RequestId: id, Record: &logv1.Record{Value: []byte(value)}}
}

func addRequest(jobs ...*logv1.NewJob) *logv1.AddJobsRequest {
	return &logv1.AddJobsRequest{Jobs: jobs}
}

func TestAddedJobsFailTogetherUnlessTheyHaveIDs(t *testing.T) {
	r := startTopics(t, onlyOrders)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", RetainSeconds: 3600})).ok(t)
	alice := r.jobsOf("alice")
	late, unranked, denied := jobWithID("orders", "", "late"), jobWithID("orders", "", "x"), jobWithID("audit", "", "x")
	late.Due, unranked.Due = &logv1.NewJob_DelayMs{DelayMs: 7_200_000}, &logv1.NewJob_Priority{Priority: 10}
	for job, want := range map[*logv1.NewJob]string{late: "only 1h", unranked: `like 3, not "10"`, denied: "PermissionDenied"} {
		require.ErrorContains(t, call(alice.Add(r.ctx, addRequest(jobWithID("orders", "", "x"), job))).err, want)
	}
	req := addRequest(jobWithID("orders", "1", "a"), jobWithID("orders", "1", "a"), jobWithID("orders", "1", "other"), late, denied, jobWithID("orders", "", "b"))
	require.ErrorContains(t, call(alice.Add(metadata.AppendToOutgoingContext(r.ctx, record.MetadataRequestID, "id"), req)).err, "omit the id of the call")
	require.Empty(t, r.all("orders"))

	for _, isRetry := range []bool{false, true} {
		got := call(alice.Add(metadata.AppendToOutgoingContext(r.ctx, record.MetadataRawRequestID, "a proxy's"), req)).ok(t).Results
		require.Equal(t, []bool{isRetry, true, isRetry}, []bool{got[0].Duplicate, got[1].Duplicate, got[5].Duplicate})
		require.Equal(t, []string{"REQUEST_ID_REUSED", "INVALID"}, []string{got[2].Error.Reason, got[3].Error.Reason})
		require.EqualValues(t, codes.PermissionDenied, got[4].Error.Code)
		require.EqualValues(t, 1, got[5].Offset)
		require.Equal(t, []string{"a", "b"}, r.all("orders"))
	}
	require.NotNil(t, call(alice.Add(r.ctx, addRequest(jobWithID("audit", "1", "x")))).ok(t).Results[0].Error)
}

func TestAddedJobsInFlightShareTheirIDs(t *testing.T) {
	r := startTopics(t, onlyOrders)
	alice := r.jobsOf("alice")
	var callers sync.WaitGroup
	var fresh, reused atomic.Int32
	for _, value := range "abcdefgh" {
		callers.Go(func() {
			resp, err := alice.Add(r.ctx, addRequest(jobWithID("orders", "contested", string(value)), jobWithID("orders", "shared", "same")))
			assert.NoError(t, err)
			for _, job := range resp.GetResults() {
				if job.GetError().GetReason() == "REQUEST_ID_REUSED" {
					reused.Add(1)
				} else if !job.Duplicate {
					fresh.Add(1)
				}
			}
		})
	}
	callers.Wait()
	require.Equal(t, []int32{2, 7}, []int32{fresh.Load(), reused.Load()})
	require.Len(t, r.all("orders"), 2)
}
