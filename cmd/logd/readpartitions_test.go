package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// fillPartitions creates a topic with four partitions, of which 1 and 3 are empty.
func (s shell) fillPartitions(topic string) {
	s.ok("topic create -partitions 4", topic)
	s.ok("produce -topic " + topic + ":0 a b c")
	s.ok("produce -topic " + topic + ":2 -record-key k d e")
}

// listPage returns the records of a list like "0a 2d", and the query of the next page.
func listPage(t *testing.T, c *devcluster.Cluster, topic, query string) (records, next string) {
	resp, err := testutil.OneShot().Get("http://" + c.Proxy() + "/v1/topics/" + topic + "/records?" + query)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode, query)
	for lines := json.NewDecoder(resp.Body); lines.More(); {
		var r map[string]any
		require.NoError(t, lines.Decode(&r))
		records += fmt.Sprintf(" %v%v", r["partition"], r["value"])
	}
	next, _, _ = strings.Cut(strings.TrimPrefix(resp.Header.Get("Link"), "<?"), ">")
	return strings.TrimSpace(records), next
}

// KF10
func TestReadingAllPartitions(t *testing.T) {
	c, user, admin := oneNode(t)
	conn := clustertest.Dial(t, c)
	user.fillPartitions("t")
	pages := func(t *testing.T, topic, query string) string {
		var all []string
		for query != "" {
			var page string
			page, query = listPage(t, c, topic, query)
			all = append(all, page)
		}
		return strings.Join(all, "|")
	}
	user.run("lists", func(t *testing.T, s shell) {
		for query, want := range map[string]string{
			"n=5": "0a 0b 0c 2d 2e", "n=2": "0a 0b|0c 2d|2e", "n=3&from=1h": "0a 0b 0c|2d 2e", "n=2&order=newest": "2e 2d|0c 0b|0a",
			"n=1&from=-1": "0c|2e", "n=1&key=k": "2d|2e", "text=E": "2e", "until=1h": "",
		} {
			require.Equal(t, want, pages(t, "t", query), query)
		}
		for query, reason := range map[string]string{"from=1&order=newest": "PARTITIONED", "until=1": "PARTITIONED", "page=x": "INVALID", "page=1&from=1": "INVALID"} {
			require.Contains(t, callTopicRoute(t, c, http.MethodGet, "t/records?"+query), reason)
		}
		s.fillPartitions("changing")
		_, next := listPage(t, c, "changing", "n=3")
		s.ok("topic set -partitions 5 changing")
		s.ok("produce -topic changing:4 f")
		require.Equal(t, "2d 2e", pages(t, "changing", next))
		s.ok("topic delete changing")
		s.fillPartitions("changing")
		require.Contains(t, callTopicRoute(t, c, http.MethodGet, "changing/records?"+next), "TOPIC_NOT_FOUND")
	})
	user.run("ranges", func(t *testing.T, s shell) {
		require.Equal(t, "a\nb\nc\nd\n", admin.ok("consume -topic t -n 4"))
		require.Equal(t, "0:2\tc\n2:1\te\n", s.ok("consume -topic t -from -1 -offsets"))
		require.Equal(t, "2e\n2d\n", s.ok("consume -topic t -record-key k -order newest -template {{.Partition}}{{.Value}}"))
		require.Len(t, strings.Fields(s.ok("consume -topic t -f -from earliest -n 4")), 4)
		lines := s.ok("consume -topic t -format json")
		require.Contains(t, lines, `{"partition":2,"offset":1,`)
		s.pipe(0, lines, "produce -topic copy -input json")
		require.Equal(t, "a\nb\nc\nd\ne\n", s.ok("consume -topic copy"))
		require.Equal(t, "b\nc\nd\ne\n", s.ok("consume -topic t -from 1"))
		for _, command := range []string{"consume -f -until 1", "consume -linearizable -from 0", "cursor rewind -to 1 c", "cursor rewind -to -1 c"} {
			require.Contains(t, s.exitsWith(1, command+" -topic t").stderr, "like t:0", command)
		}
	})
	user.run("a cursor in commands", func(t *testing.T, s shell) {
		require.Equal(t, "a\nb\nc\nd\n", s.ok("consume -topic t -cursor c -n 4"))
		require.Equal(t, "2:1\te\n", admin.ok("consume -topic t -cursor c -offsets"))
		require.Empty(t, s.ok("consume -topic t -cursor c"))
		require.Regexp(t, `(?s)4 partitions; its lag is 5.*t:2 was at offset 2`, s.ok("cursor rewind -topic t -to 1h c"))
		printed := s.ok("consume -topic t -cursor c -f -n 2") + s.ok("consume -topic t -cursor c")
		require.Equal(t, "a\nb\nc\nd\ne\n", printed)
		require.Contains(t, s.ok("cursor rewind -topic t -to earliest c"), "lag is 5")
		require.Contains(t, s.ok("cursor rewind -topic t -to latest c"), "lag is 0")
		s.ok("cursor delete -topic t c")
		require.NotContains(t, s.ok("cursor list -topic t -partitions"), "t:")
		require.Contains(t, s.exitsWith(2, "cursor rewind -topic t -to 0 shop/billing").stderr, "shop:2fbilling")
	})
	t.Run("a cursor over HTTP", func(t *testing.T) {
		done := regexp.MustCompile(`"done":"(.*?)"`)
		batch := callTopicRoute(t, c, http.MethodPost, "t/cursors/h/next?n=4")
		require.Regexp(t, `^{"records":\[({"partition":0,[^}]*},){3}{"partition":2,[^}]*}]`, batch)
		batch = callTopicRoute(t, c, http.MethodPost, "t/cursors/h/next?n=9&done="+done.FindStringSubmatch(batch)[1])
		require.Equal(t, 1, strings.Count(batch, `"partition":2`), batch)
		require.Empty(t, callTopicRoute(t, c, http.MethodPut, "t/cursors/h?done="+done.FindStringSubmatch(batch)[1]))
		require.Regexp(t, `"next_offset":5,"lag":0,.*"partitions":4`, callTopicRoute(t, c, http.MethodGet, "t/cursors/h"))
		for to, want := range map[string]string{"earliest": `"lag":5`, "1h": `"lag":5`, "latest": `"lag":0`, "1": "PARTITIONED", "-1": "PARTITIONED"} {
			require.Contains(t, callTopicRoute(t, c, http.MethodPost, "t/cursors/h/rewind?to="+to), want)
		}
	})
	user.run("dead letters, of which partition 1 has no row at first", func(t *testing.T, s shell) {
		s.fillPartitions("jobs")
		giveUpJobs(t, conn.Topic("jobs:2").Queue("q"), 2)
		require.Equal(t, "2d|2e", pages(t, "jobs.dead", "n=1"))
		require.Equal(t, "d\ne\n", s.ok("consume -topic jobs.dead"))
		require.Equal(t, "d\ne\n", s.ok("consume -topic jobs.dead -cursor c"))
		idle, err := conn.Topic("jobs.dead").Cursor("c").Next(t.Context(), "", 0)
		require.NoError(t, err)
		tail := s.prepare("consume -topic jobs.dead -f -from earliest -n 3").start().waitOutput("e\n")
		s.ok("produce -topic jobs:1 f")
		giveUpJobs(t, conn.Topic("jobs:1").Queue("q"), 1)
		require.Equal(t, "d\ne\nf\n", tail.waitExit(0))
		got, err := conn.Topic("jobs.dead").Cursor("c").Next(t.Context(), idle.GetDone(), time.Minute) // the stream of the command may still have the cursor
		require.NoError(t, err)
		require.Equal(t, "f", string(got.GetRecord().GetValue()))
	})
	user.run("followers outlive growth", func(t *testing.T, s shell) {
		s.ok("produce -topic g a")
		tail := s.prepare("consume -topic g -f -from -1 -n 7").start()
		cursor := s.prepare("consume -topic g -f -cursor c -n 7").start()
		for i, step := range []struct{ last, topic, values string }{{"a", "g:1", "b c"}, {"c", "g:2", "d e"}, {"e", "g:0", "f g"}} {
			tail.waitOutput(step.last)
			cursor.waitOutput(step.last)
			s.ok("topic set g -partitions", fmt.Sprint(i+2))
			s.ok("produce -topic " + step.topic + " " + step.values)
		}
		require.Equal(t, "a\nb\nc\nd\ne\nf\ng\n", tail.waitExit(0))
		require.Equal(t, "a\nb\nc\nd\ne\nf\ng\n", cursor.waitExit(0))
		require.Empty(t, s.ok("consume -topic g -cursor c"))
	})
	user.run("the Go client's loops outlive growth and a rewind", func(t *testing.T, s shell) {
		for _, topic := range []string{"each", "batch", "follow"} {
			s.ok("produce a -topic", topic)
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			cursor := conn.Topic(topic).Cursor("c")
			var got []string
			handle := func(partition uint32, r *logv1.Record) (err error) {
				got = append(got, fmt.Sprintf("%d%s", partition, r.GetValue()))
				switch len(got) {
				case 1:
					s.ok("topic set -partitions 2", topic)
					s.ok("produce b -topic", topic+":1")
				case 2:
					_, err = cursor.RewindTo(ctx, client.Bound{})
				case 4:
					stop()
				}
				return err
			}
			var err error
			switch topic {
			case "each":
				err = cursor.Each(ctx, func(r *logv1.ConsumeResponse) error { return handle(r.GetPartition(), r.GetRecord()) })
			case "follow":
				err = cursor.Follow(ctx, client.FollowOptions{}, func(r *logv1.ConsumeResponse) error {
					return cmp.Or(cursor.Commit(ctx, r.GetDone()), handle(r.GetPartition(), r.GetRecord()))
				})
			default:
				err = cursor.EachBatch(ctx, 1, func(b client.Batch) error { return handle(b.Partition, b.Records[0]) })
			}
			require.ErrorIs(t, err, context.Canceled)
			require.Equal(t, strings.Fields("0a 1b 0a 1b"), got, topic)
			require.Empty(t, s.ok("consume -cursor c -topic", topic))
		}
	})
}
