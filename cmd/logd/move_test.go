package main

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// appendToEach appends the same number of records to each partition.
func (s shell) appendToEach(topic string, partitions, records int) {
	for i := range partitions {
		s.ok(fmt.Sprintf("produce -topic %s:%d%s", topic, i, strings.Repeat(" x", records)))
	}
}

// previewOverHTTP returns the counts of a preview, and its offsets as the parameter to.
func previewOverHTTP(t *testing.T, c *devcluster.Cluster, path string) (_ *logv1.MovePreview, to string) {
	t.Helper()
	var resp struct{ Preview *logv1.MovePreview }
	body := callTopicRoute(t, c, "GET", path)
	require.NoError(t, json.Unmarshal([]byte(body), &resp))
	require.NotNil(t, resp.Preview, body)
	offsets, err := json.Marshal(resp.Preview.GetOffsets())
	require.NoError(t, err)
	return resp.Preview, "?to=" + string(offsets)
}

func TestATrimCoversAllPartitions(t *testing.T) {
	c, s, admin := oneNode(t)
	server := clustertest.Dial(t, c)
	for how, trim := range map[string]func(topic string, at time.Time){ // the zero time means latest
		"grpc": func(topic string, at time.Time) {
			req := &logv1.TrimTopicRequest{Topic: topic, Time: new(at.UnixNano())}
			if at.IsZero() {
				*req.Time = math.MaxInt64
			}
			_, err := logv1.NewTopicsClient(server.Conn()).TrimTopic(t.Context(), req)
			require.NoError(t, err)
		},
		"go": func(topic string, at time.Time) {
			to := client.AtTime(at)
			if at.IsZero() {
				to = client.BeforeEnd(0)
			}
			_, err := server.Topic(topic).TrimTo(t.Context(), to)
			require.NoError(t, err)
		},
		"http":    func(topic string, at time.Time) { callTopicRoute(t, c, "POST", topic+"/trim?to="+pointOrLatest(at)) },
		"command": func(topic string, at time.Time) { admin.ok("topic trim "+topic+" -before", pointOrLatest(at)) },
	} {
		for _, partitions := range []int{1, 3} {
			topic := fmt.Sprint(how, partitions)
			s.ok(fmt.Sprintf("topic create -partitions %d -keys history %s", partitions, topic))
			s.appendToEach(topic, partitions, 2)
			between := time.Now()
			s.appendToEach(topic, partitions, 1)
			for _, step := range []struct {
				at   time.Time
				left int
			}{{between, partitions}, {time.Time{}, 0}} {
				trim(topic, step.at)
				require.Equal(t, strings.Repeat("x\n", step.left), s.ok("consume -topic "+topic), "%s to %v", topic, step.at)
			}
		}
	}
}

func pointOrLatest(at time.Time) string {
	if at.IsZero() {
		return "latest"
	}
	return at.UTC().Format(time.RFC3339Nano)
}

// Between each preview and its call, every partition gets a record, and the topic a partition with another.
func TestACallDoesExactlyWhatItsPreviewSaid(t *testing.T) {
	c, s, admin := oneNode(t)
	for _, partitions := range []int{1, 3} {
		for _, move := range []struct{ query, route, check string }{
			{"for=trim", "/trim", "consume"},
			{"for=cursor_rewind&name=c", "/cursors/c/rewind", "consume -cursor c"},
			{"for=queue_rewind&name=q", "/queues/q/rewind", ""},
			{"for=purge&name=q", "/queues/q/purge", ""},
		} {
			topic := fmt.Sprint(strings.NewReplacer("/", "").Replace(move.route), partitions)
			s.ok(fmt.Sprintf("topic create -partitions %d %s", partitions, topic))
			s.ok("queue create q -topic " + topic)
			s.ok("cursor rewind c -to earliest -topic " + topic)
			s.appendToEach(topic, partitions, 4)
			p, to := previewOverHTTP(t, c, topic+"/locate?at=latest&"+move.query)
			require.EqualValues(t, 4*partitions, p.GetLost(), topic)

			admin.ok(fmt.Sprintf("topic set -partitions %d %s", partitions+1, topic))
			s.appendToEach(topic, partitions+1, 1)
			require.NotContains(t, callTopicRoute(t, c, "POST", topic+move.route+to), `"code"`)
			if move.check == "" {
				require.Len(t, s.jobs("q -topic "+topic), partitions+1, topic)
			} else {
				require.Equal(t, strings.Repeat("x\n", partitions+1), s.ok(move.check+" -topic "+topic), topic)
			}
			if strings.Contains(move.query, "rewind") {
				p, _ = previewOverHTTP(t, c, topic+"/locate?at=earliest&"+move.query)
				require.Zero(t, p.GetLost(), topic)
				require.GreaterOrEqual(t, int(p.GetRepeated()), 4*partitions, topic)
			}
		}
	}
}

func TestWrongOffsetsChangeNoPartition(t *testing.T) {
	c, s, _ := oneNode(t)
	s.ok("topic create -partitions 2 t")
	s.ok("queue create -topic t q")
	s.appendToEach("t", 2, 3)
	for _, route := range []string{"t/trim", "t/queues/q/purge", "t/queues/q/rewind", "t/cursors/c/rewind"} {
		for to, want := range map[string]string{
			"[3,4]": "OUT_OF_RANGE", "[3,3,0]": "too many", "[]": "like [3,17]", "[3,-1]": "like [3,17]", "3": "PARTITIONED", "-1": "PARTITIONED", "": "to: ",
		} {
			require.Contains(t, callTopicRoute(t, c, "POST", route+"?to="+to), want, "%s to %s", route, to)
		}
	}
	require.Len(t, s.jobs("-topic t q"), 6)
}

func TestAPreviewCountsNoHoles(t *testing.T) {
	c, s, admin := oneNode(t)
	s.ok("topic create -keys newest t")
	s.ok("key put -topic t first 1")
	s.ok("produce -topic t -record-key busy" + strings.Repeat(" x", 20))
	s.ok("key put -topic t last 1")
	admin.ok("topic compact t")
	require.Eventually(t, func() bool { return s.ok("consume -topic t") == "1\nx\n1\n" }, time.Minute, 50*time.Millisecond)
	for point, want := range map[string]uint64{"0": 0, "1": 1, "20": 1, "21": 2, "latest": 3} {
		for _, query := range []string{"for=trim", "for=cursor_rewind&name=new"} {
			p, _ := previewOverHTTP(t, c, "t/locate?at="+point+"&"+query)
			require.Equal(t, want, p.GetLost(), "%s at %s", query, point)
			require.False(t, p.GetAtMost())
		}
	}
}

func TestASizeDeletesWhatItsPreviewSaid(t *testing.T) {
	c, s, admin := oneNode(t)
	server := clustertest.Dial(t, c)
	for _, count := range []int{1000, 100} {
		records := make([]*logv1.Record, count)
		for i := range records {
			records[i] = &logv1.Record{Value: make([]byte, 990)}
		}
		_, err := logv1.NewTopicsClient(server.Conn()).ProduceBatch(t.Context(), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{{Topic: "t", Records: records}}})
		require.NoError(t, err)
	}
	// A record takes 1,005 bytes, so 1,043 fit.
	require.Contains(t, admin.runOnTerminal(0, "topic set -retain-size 1MiB t", "t\n"), "deletes 57 of the 1100 records")
	s.waitOutput("topic describe t", `\[57, 1100\)`)
}
