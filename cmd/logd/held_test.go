package main

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestCountsLeaveOutAbortedAndHeldRecords(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	admin := adminShell(t, c, c.Nodes()[0])
	write := func(t *testing.T, id, topic string, count int) *txntest.Producer {
		records := make([]*kgo.Record, count)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(id)}
		}
		return txntest.New(t, c.Kafka(), id).Write(records...)
	}
	addReaders := func(s shell, topic string) {
		s.ok("queue create mail -topic", topic)
		s.ok("cursor rewind billing -to earliest -topic", topic)
		s.ok("group reset -to earliest -topic", topic, topic+"-group")
	}
	requireCounts := func(s shell, topic string, lag, held int) {
		s.t.Helper()
		for _, line := range []string{"queue describe mail -topic " + topic, "cursor describe billing -topic " + topic, "group describe " + topic + "-group"} {
			got := s.ok(line + " -format json")
			require.Regexp(s.t, fmt.Sprintf(`"lag_records": %d\b`, lag), got, line)
			if held == 0 {
				require.NotContains(s.t, got, "held_records", line)
			} else {
				require.Regexp(s.t, fmt.Sprintf(`"held_records": %d\b`, held), got, line)
			}
		}
	}

	user.run("in one partition", func(t *testing.T, s shell) {
		s.ok("topic create orders")
		addReaders(s, "orders")
		write(t, "failed", "orders", 1000).Abort()
		requireCounts(s, "orders", 0, 0)
		s.ok("produce -topic orders one")
		write(t, "failed", "orders", 1000).Abort()
		s.ok("produce -topic orders two")
		till := write(t, "till", "orders", 3)
		write(t, "failed", "orders", 10).Abort()
		s.ok("produce -topic orders -delay 1h later")
		requireCounts(s, "orders", 2, 4)
		require.Regexp(t, `"ready": 2,\s+"scheduled": 0,`, s.ok("queue describe mail -topic orders -format json"))
		require.Regexp(t, `LAG +HELD\norders +0 +0 +0 +2 +4\n`, s.ok("group reset -to earliest -dry-run orders-group"))

		const warning = `readers of orders wait for the open Kafka transaction "till"`
		for _, line := range []string{
			"queue list", "cursor list", "group list", "queue describe mail -topic orders", "cursor describe billing -topic orders", "group describe orders-group",
		} {
			got := s.exitsWith(0, line)
			require.Regexp(t, `HELD\n.* 4\n|Held.* 4,`, got.stdout, line)
			require.Contains(t, got.stderr, warning, line)
		}
		for _, path := range []string{"topics/orders/queues/mail", "topics/orders/cursors/billing", "groups/orders-group"} {
			require.Regexp(t, `"lag": ?2,.*"held": ?4\b`, strings.ReplaceAll(getFromProxy(t, c, path), "\n", ""), path)
		}

		var stderr testutil.Log
		env := cli.Env{Environ: s.environ, Stderr: &stderr}
		stop := watchHolds(t.Context(), env, cli.ConnectFlags(flag.NewFlagSet("", flag.ContinueOnError), env, cli.Sidecar), "orders", time.Millisecond)
		waitMatch(t, warning, stderr.String)
		cutShort := s.exitsWith(1, "consume -topic orders -cursor billing")
		require.Equal(t, "one\ntwo\n", cutShort.stdout)
		require.Contains(t, cutShort.stderr, `under the transactional id "till"`)
		stop()
		require.Equal(t, 1, strings.Count(stderr.String(), warning))
		require.Regexp(t, `"lag_records": 0,\s+"lag_seconds": 0,\s+"held_records": 4,`, s.ok("cursor describe billing -topic orders -format json"))

		s.ok("cursor rewind billing -to 0 -topic orders")
		till.Commit()
		requireCounts(s, "orders", 6, 0)
		require.NotContains(t, s.ok("queue list"), "HELD")
	})

	user.run("lists are complete or fail", func(t *testing.T, s shell) {
		for topic, partitions := range map[string]string{"mails": "1", "letters": "2"} {
			s.ok("topic create -partitions", partitions, topic)
			addReaders(s, topic)
			s.ok("produce -topic", topic+":0", "before")
			till := write(t, "open-"+topic, topic, 1)
			jobs, consume := "queue jobs mail -topic "+topic, "consume -cursor billing -topic "+topic
			require.Contains(t, s.ok(jobs), "before", "only an open record follows")
			require.Equal(t, "before\n", s.ok(consume))

			s.ok("produce -topic", topic+":0", "behind")
			require.Contains(t, s.exitsWith(1, jobs+" -timeout 8s").stderr, `under the transactional id "open-`+topic)
			require.Contains(t, s.exitsWith(1, consume).stderr, "still open")
			s.ok(jobs + " -state dead")
			till.Abort()
			require.Contains(t, s.ok(jobs), "behind")
			require.Equal(t, "behind\n", s.ok(consume))
		}
	})

	user.run("in another partition", func(t *testing.T, s shell) {
		s.ok("topic create -partitions 2 -keys history ledger")
		s.ok("queue create -topic ledger -by-key ordered")
		s.ok("queue create -topic ledger any")
		s.ok("cursor rewind billing -to earliest -topic ledger")
		s.ok("produce -topic ledger:1 before")
		till := write(t, "till", "ledger", 1)
		defer till.Abort()
		s.ok("produce -topic ledger:1 behind")
		for line, want := range map[string][2]int{
			"queue describe ordered -topic ledger":  {1, 2},
			"cursor describe billing -topic ledger": {1, 2},
			"queue describe any -topic ledger":      {2, 1},
		} {
			require.Regexp(t, fmt.Sprintf(`(?s)"lag_records": %d,.*"held_records": %d,`, want[0], want[1]), s.ok(line+" -format json"), line)
		}
		require.NotContains(t, s.ok("cursor describe billing -topic ledger:1 -format json"), "held_records")
	})

	user.run("in a topic's size and a queue's purge", func(t *testing.T, s shell) {
		s.ok("topic create returns")
		s.ok("queue create mail -topic returns")
		s.ok("produce -topic returns one")
		write(t, "failed", "returns", 1000).Abort()
		s.ok("produce -topic returns two")
		require.Regexp(t, `"bytes": \d\d?,`, s.ok("topic describe -format json returns"))
		require.Regexp(t, `: 2\n`, s.ok("queue purge mail -topic returns -yes"))
	})

	user.run("after a purge", func(t *testing.T, s shell) {
		s.ok("topic create refunds")
		addReaders(s, "refunds")
		write(t, "failed", "refunds", 1000).Abort()
		s.ok("produce -topic other secret")
		admin.ok("erase -topic other -offset 0 -wait")
		requireCounts(s, "refunds", 0, 0)
	})
}

func getFromProxy(t *testing.T, c *devcluster.Cluster, path string) string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Proxy()+"/v1/"+path, nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(body)
}
