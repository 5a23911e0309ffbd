package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestResetsAndPurgesSkipNoLaterCommit(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	s := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	server := clustertest.Dial(t, c)
	for topic, partitions := range map[string]int{"one": 1, "two": 2} {
		first := topic + ":0"
		s.ok(fmt.Sprintf("topic create -partitions %d %s", partitions, topic))
		s.ok("queue create -topic " + topic + " q")
		shop := txntest.New(t, c.Kafka(), topic)
		var times []string // before each record; those at the odd offsets are open
		for offset := range 5 {
			before := time.Now().Truncate(time.Millisecond).Add(time.Millisecond) // Kafka's timestamps are no finer
			time.Sleep(time.Until(before))
			times = append(times, before.UTC().Format(time.RFC3339Nano))
			if offset%2 == 1 {
				shop.Write(&kgo.Record{Topic: topic, Value: []byte("open")})
			} else {
				s.ok("produce -topic " + first + " plain")
			}
		}

		for point, want := range map[string]uint64{"latest": 1, times[1]: 1, times[2]: 2, times[3]: 3, times[4]: 4} {
			require.Regexp(t, fmt.Sprintf(`\n%s +0 +- +%d `, topic, want), s.ok("group reset -dry-run -topic "+topic+" g -to", point), "a reset to %s", point)
			for how, rewind := range map[string]func(kind, name, to string){
				"a command": func(kind, name, to string) { s.ok(kind+" rewind -topic "+topic+" "+name+" -to", to) },
				"HTTP":      func(kind, name, to string) { callTopicRoute(t, c, "POST", topic+"/"+kind+"s/"+name+"/rewind?to="+to) },
			} {
				for _, to := range []string{"earliest", point} {
					rewind("cursor", "c", to)
					rewind("queue", "q", to)
				}
				cursor, err := server.Topic(first).Cursor("c").Describe(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, cursor.GetNext(), "a cursor's rewind to %s by %s", point, how)
				queue, err := server.Topic(first).Queue("q").Describe(t.Context())
				require.NoError(t, err)
				require.Equal(t, want, queue.GetFirstOpen(), "a queue's rewind to %s by %s", point, how)
			}
		}
		require.Contains(t, callTopicRoute(t, c, "GET", first+"/locate?at=latest"), `"offset":5,"rewind_offset":1`)

		s.ok("queue rewind -to earliest -topic " + topic + " q")
		require.Regexp(t, `\b3\b`, s.ok("queue purge -topic "+topic+" q"), "a purge cancels the plain jobs")
		shop.Commit()
		var left []uint64
		for _, j := range s.jobs("-topic " + first + " q") {
			left = append(left, j.Offset)
		}
		require.Equal(t, []uint64{1, 3}, left, "a purge spares exactly the open records")
	}
}
