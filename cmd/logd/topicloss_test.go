package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// callTopicRoute returns the body of a response to a request below /v1/topics/.
func callTopicRoute(t *testing.T, c *devcluster.Cluster, method, path string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Proxy()+"/v1/topics/"+path, nil)
	require.NoError(t, err)
	resp, err := testutil.OneShot().Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(body)
}

func TestChangesLoseNothingUnasked(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) {
			ownPorts(t)(n)
			n.Retain.Age = 48 * time.Hour
			n.Declared = []config.Topic{{Name: "audit", RetainAge: 72 * time.Hour}}
		}
	})
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	user.run("a refused change of settings", func(t *testing.T, s shell) {
		s.waitOutput("topic describe audit", "Retain: 3d")
		before := s.ok("topic describe audit")
		for _, flags := range []string{"-keys newest -retain-age 0", "-keep-unfinished -retain-size 1 -retain-age 1h"} {
			require.Contains(t, s.exitsWith(1, "topic set audit "+flags).stderr, "would undo this")
			require.NotContains(t, s.runOnTerminal(1, "topic set audit "+flags, ""), "to continue")
		}
		require.Contains(t, callTopicRoute(t, c, "PATCH", "audit?keys=newest&retain_age=0"), "would undo this")
		require.Equal(t, before, s.ok("topic describe audit"))
	})
	user.run("a refused cancellation of many jobs", func(t *testing.T, s shell) {
		s.ok("produce -topic many a")
		s.ok("queue create -topic many q")
		_, err := clustertest.Dial(t, c).Topic("many").Queue("q").Cancel(t.Context(), append(make([]uint64, 500), 1)...)
		require.ErrorContains(t, err, "offset 1 outside")
		require.Len(t, s.jobs("-topic many q"), 1)
	})
	user.run("a shorter age", func(t *testing.T, s shell) {
		s.ok("topic create -retain-age 30d t")
		s.ok("queue create -topic t q")
		s.ok("produce -topic t -delay 20d a b")
		s.ok("produce -topic t c")
		waitMatch(t, `"records":3,"scheduled_jobs":2`, func() string { return callTopicRoute(t, c, "GET", "t/preview?retain_age=1s") })
		for age, want := range map[string]string{
			"1s": `deletes 3 of the 3 records.*\n.*deletes 2 of the scheduled`,
			"7d": `^A retention period of 7d deletes 2 of the scheduled`,
		} {
			require.Regexp(t, want, s.runOnTerminal(1, "topic set t -retain-age "+age, "no\n"))
		}
		require.Contains(t, s.ok("topic describe t"), "Retain: 30d")
		require.Contains(t, s.runOnTerminal(0, "topic set -retain-age 21d t", ""), "Retain: 21d")
		require.Contains(t, s.runOnTerminal(0, "topic set -retain-age 9d t", "t\n"), "Retain: 9d")
		require.Contains(t, s.runOnTerminal(0, "topic set -retain-age 8d -yes t", ""), "Retain: 8d")
		require.Contains(t, s.ok("topic set -retain-age 7d t"), "Retain: 7d")
		require.Contains(t, s.runOnTerminal(0, "topic set -retain-age 0 t", ""), "as the cluster does", "whose age deletes no job")
	})
	user.run("a key in a topic without keys", func(t *testing.T, s shell) {
		s.ok("topic create settings")
		got := s.exitsWith(0, "key put -topic settings theme dark")
		require.Equal(t, "offset 0\n", got.stdout)
		require.Contains(t, got.stderr, "logd topic set -keys history settings")
		s.ok("topic set -keys history settings")
		require.Empty(t, s.exitsWith(0, "key put -topic settings theme light").stderr)
	})
}

func TestSearchesAllowForPinnedJobs(t *testing.T) {
	for _, isPacked := range []bool{false, true} {
		t.Run(fmt.Sprint("packed=", isPacked), func(t *testing.T) {
			c, s, _ := oneNode(t)
			s.ok("topic create -keep-unfinished -retain-age 1s -retain-size 1GiB t")
			s.ok("queue create -topic t q")
			var before []time.Time // each append
			for range 6 {
				before = append(before, time.Now())
				s.ok("produce -topic t -delay 24h reminder")
			}
			timeOf := func(offset int) string { return before[offset].UTC().Format(time.RFC3339Nano) }
			s.ok("queue cancel -topic t q 2")
			s.waitOutput("topic describe t", `\[6, 6\)`)
			s.ok("topic trim -before 1 t")
			if isPacked {
				s.ok("erase -wait")
			}
			requireJobs := func(after string, want ...uint64) {
				t.Helper()
				jobs := s.jobs("-topic t q")
				require.True(t, slices.EqualFunc(jobs, want, func(j jobJSON, offset uint64) bool { return j.Offset == offset }), "after %s: %+v", after, jobs)
			}
			for _, point := range []string{"earliest", "30d", "-5", timeOf(1)} {
				for _, command := range []string{"queue purge -topic t q -before", "queue rewind -topic t q -to", "topic trim t -before"} {
					s.ok(command, point)
					requireJobs(command+" "+point, 1, 3, 4, 5)
				}
				require.Contains(t, callTopicRoute(t, c, "POST", "t/queues/q/rewind?to="+point), `"lag":4`)
				require.Contains(t, callTopicRoute(t, c, "GET", "t/locate?at="+point), `"lowest_offset":1,"next_offset":6,"offset":1`)
			}

			require.Regexp(t, `^{"offset":1,.*\n{"offset":3,.*\n{"offset":4,.*\n{"offset":5,.*"due":.*\n$`, s.ok("consume -topic t -format json"))
			require.Contains(t, s.runOnTerminal(1, "topic set -retain-size 1KiB t", "no\n"), "4 pinned jobs")
			require.Contains(t, callTopicRoute(t, c, "GET", "t/preview?keep_unfinished=false"), `"pinned_jobs":4`)

			server := clustertest.Dial(t, c)
			weekAgo, err := syntax.ParseStart("7d", time.Now().AddDate(0, 0, 35)) // by a clock that is ahead
			require.NoError(t, err)
			found, err := jobrange.Locate(t.Context(), jobrange.Over(server.Conn()), "t", weekAgo)
			require.NoError(t, err)
			require.EqualValues(t, 1, found.Offset)

			s.exitsWith(1, "queue rewind -topic t q -to 0")

			offset, err := server.Topic("t").Queue("q").OffsetAt(t.Context(), before[4])
			require.NoError(t, err)
			require.EqualValues(t, 4, offset)
			s.ok("topic trim t -before", timeOf(4))
			requireJobs("a trim that finds no readable record", 1, 3, 4, 5)
			s.ok("queue purge -topic t q -before", timeOf(2))
			requireJobs("a purge between pins", 3, 4, 5)
			s.ok("queue rewind -topic t q -to", timeOf(4))
			requireJobs("a rewind between pins", 4, 5)
			s.ok("queue purge -topic t q")
			requireJobs("a full purge")
		})
	}
}
