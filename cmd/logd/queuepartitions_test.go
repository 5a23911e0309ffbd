package main

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/worker"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// KF10
func TestQueueCommandsCoverAllPartitions(t *testing.T) {
	c, s, _ := oneNode(t)
	q := clustertest.Dial(t, c).Topic("orders").Queue("q")
	s.ok("topic create -partitions 11 -keys history orders")
	s.ok("produce -topic orders:0 a")
	s.ok("produce -topic orders:2 b c")
	between := time.Now().Format(time.RFC3339Nano)
	s.ok("produce -topic orders:10 d")
	require.Contains(t, s.ok("queue create -topic orders -from latest late"), "Lag: 0, in 11 of")
	require.Contains(t, s.ok("queue create -topic orders q"), "Lag: 4, in 11 of")
	s.ok("queue set -topic orders -max-attempts 2 q")
	require.Contains(t, s.ok("queue describe -topic orders:10 q"), "Max Attempts: 2")
	require.Regexp(t, `"lag":4,.*"ready":4,.*"partitions":11`, callTopicRoute(t, c, http.MethodGet, "orders/queues/q"))

	require.Contains(t, s.exitsWith(0, "queue jobs -topic orders -n 2 q").stderr, "-from 1 -from-partition 2")
	require.Regexp(t, `^PARTITION +OFFSET.*\n2 +1 .*\n10 +0 .*\n$`, s.ok("queue jobs -topic orders -from 1 -from-partition 2 q"))
	require.Regexp(t, `^{"jobs":\[{"partition":10,"offset":0,.*"more":false`, callTopicRoute(t, c, http.MethodGet, "orders/queues/q/jobs?after=1&after_partition=2"))

	for _, command := range []string{
		"job q 0", "jobs -from 1 q", "cancel q 0", "move -delay 1h q 0", "run q 0",
		"redrive q 0", "redrive q 1", "purge -before 1 q", "rewind -to 0 q", "rewind -to -1 q", "create -from 0 other",
	} {
		require.Contains(t, s.exitsWith(1, "queue "+command+" -topic orders").stderr, "like orders:0", command)
	}
	for _, path := range []string{"cancel?offsets=0", "purge?before=1", "rewind?to=0", "rewind?to=-1"} {
		require.Contains(t, callTopicRoute(t, c, http.MethodPost, "orders/queues/q/"+path), "PARTITIONED", path)
	}

	giveUpJobs(t, q, 4)
	require.Contains(t, s.ok("queue describe -topic orders q"), "Dead Now: 4")
	require.Contains(t, s.ok("queue redrive -topic orders -n 2 q"), "orders: 2")
	require.Contains(t, s.ok("queue redrive -topic orders q"), "orders: 2")
	require.Contains(t, s.ok("queue purge -topic orders q -before", between), "orders: 3")
	require.Contains(t, worker.RecordEnviron(nil, record.Consumer{}, receiveJob(t, q)), "LOGD_RECORD_PARTITION=10")
	require.Contains(t, s.ok("queue rewind -topic orders -to 1h q"), "Lag: 4,")
	require.Contains(t, s.ok("queue purge -topic orders q"), "orders: 4")
	require.Contains(t, callTopicRoute(t, c, http.MethodPost, "orders/queues/q/rewind?to=earliest"), `"lag":4,`)
	giveUpJobs(t, q, 4)
	sent, err := q.Redrive(t.Context(), 0)
	require.NoError(t, err)
	require.EqualValues(t, 4, sent)
	s.ok("queue delete -topic orders q")
	require.NotContains(t, s.ok("queue list -topic orders"), " q ")
}

func TestAnIdleWorkerCountsInEachOfItsPartitions(t *testing.T) {
	_, s, _ := oneNode(t)
	s.ok("topic create -partitions 3 t")
	s.ok("queue create -topic t q")
	ofAll := s.prepare("work -topic t -queue q cat").start()
	ofOne := s.prepare("work -topic t:2 -queue q cat").start()
	s.waitOutput("queue list -partitions", `t:0 +q +0 +- +0 +1 .*\nt:1 +q +0 +- +0 +1 .*\nt:2 +q +0 +- +0 +2 `)
	s.waitOutput("queue list", `PARTITIONS\nt +q +0 +- +0 +2 .* 3\n$`)
	s.waitOutput("queue describe -topic t q", "Waiting Workers: 2\n")
	ofAll.interrupt().waitExit(0)
	ofOne.interrupt().waitExit(0)
}
