package main

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// Each key has jobs in several partitions, at offsets where other partitions have jobs of other keys.
func TestJobsOfAKeyAreFoundAndChangedInAllPartitions(t *testing.T) {
	c, s, _ := oneNode(t)
	ctx := t.Context()
	conn := clustertest.Dial(t, c)
	q := conn.Topic("orders").Queue("q")
	s.ok("topic create -partitions 11 -keys history orders")
	for _, job := range []string{"0 ann", "0 bob", "0 cy", "0 ann", "2 ann", "2 cy", "2 bob", "10 bob", "10 ann", "10 cy", "10 dee"} {
		var partition, key string
		_, err := fmt.Sscan(job, &partition, &key)
		require.NoError(t, err)
		s.ok("produce x -topic orders:"+partition, "-record-key", key)
	}
	s.ok("queue create -topic orders q")
	ofAnn := []string{"0:0", "0:3", "2:0", "10:1"}

	for limit := range uint32(5) {
		var found []string
		req := &logv1.FindJobsRequest{Topic: "orders", Queue: "q", Key: []byte("ann"), Limit: limit}
		for more := true; more; {
			page, err := logv1.NewJobsClient(conn.Conn()).Find(ctx, req)
			require.NoError(t, err)
			require.NotEmpty(t, page.GetJobs())
			for _, j := range page.GetJobs() {
				found = append(found, fmt.Sprint(j.GetPartition(), ":", j.GetOffset()))
			}
			more = page.GetMore()
			req.Offset = page.GetNext()
			if more {
				req.FromPartition = nil
				_, err = logv1.NewJobsClient(conn.Conn()).Find(ctx, req)
				require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "a client that sends no partition must not begin again")
			}
			req.FromPartition = new(page.GetNextPartition())
		}
		require.Equal(t, ofAnn, found, "pages of %d", limit)
	}
	require.Regexp(t, `^PARTITION +OFFSET.*\n2 +0 .*\n10 +1 .*\n$`, s.ok("queue jobs -topic orders -record-key ann -from 4 -from-partition 0 q"))
	require.Regexp(t, `^PARTITION +OFFSET.*\n10 +3 .*\n$`, s.ok("queue jobs -topic orders -record-key dee q"))
	require.Regexp(t, `^OFFSET.*\n0 .*\n$`, s.ok("queue jobs -topic orders:2 -record-key ann q"))
	require.Regexp(t, `^{"jobs":\[{"partition":10,"offset":1,.*"more":false`,
		callTopicRoute(t, c, http.MethodGet, "orders/queues/q/jobs?key=ann&after=0&after_partition=2&n=1"))

	keysIn := func(state logv1.JobState) map[string]int {
		counts := map[string]int{}
		for j, err := range q.Jobs(ctx, client.JobFilter{State: state}) {
			require.NoError(t, err)
			counts[string(j.GetRecord().GetKey())]++
		}
		return counts
	}
	require.Contains(t, s.ok("queue move -topic orders -delay 1h -record-key ann q"), "orders: 4")
	require.Contains(t, callTopicRoute(t, c, http.MethodPost, "orders/queues/q/move?key=bob&due=1h"), `"count":3`)
	n, err := q.MoveKey(ctx, client.After(time.Hour), "cy")
	require.NoError(t, err)
	require.EqualValues(t, 3, n)
	require.Equal(t, map[string]int{"ann": 4, "bob": 3, "cy": 3}, keysIn(logv1.JobState_JOB_STATE_SCHEDULED))

	require.Contains(t, s.ok("queue cancel -topic orders -record-key ann q"), "orders: 4")
	require.Contains(t, callTopicRoute(t, c, http.MethodPost, "orders/queues/q/cancel?key=bob"), `"count":3`)
	n, err = q.CancelKey(ctx, "cy")
	require.NoError(t, err)
	require.EqualValues(t, 3, n)
	require.Equal(t, map[string]int{"dee": 1}, keysIn(logv1.JobState_JOB_STATE_UNSPECIFIED))
}
