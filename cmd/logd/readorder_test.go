package main

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// D9
func TestReadersKeepTheOrderOfAKeyInSeveralPartitions(t *testing.T) {
	c, user, admin := oneNode(t)
	user.ok("topic create -keys newest -partitions 4 t")
	for _, line := range []string{"put -topic t:3 gone a", "put -topic t:2 k b", "put -topic t:1 k c", "put -topic t:3 k d", "delete -topic t:1 gone", "delete -topic t k", "put -topic t k e", "put -topic t k f"} {
		user.ok("key " + line)
	}
	// requireOrder takes the values, of which tombstones have none.
	requireOrder := func(t *testing.T, lines string) { require.Regexp(t, "^a\nb\nc\nd\n\n{4,5}e\nf\n$", lines) }
	user.run("ranges", func(t *testing.T, s shell) {
		requireOrder(t, admin.exitsWith(0, "consume -topic t").stdout)
		require.Equal(t, "a\nb\n", s.ok("consume -topic t -n 2"))
		require.Equal(t, strings.Fields("f e d c b"), strings.Fields(s.exitsWith(0, "consume -topic t -record-key k -order newest").stdout))
		s.ok("topic create -keys newest copy")
		s.pipe(0, s.ok("consume -topic t -format json"), "produce -topic copy -input json")
		require.Equal(t, "f\n", s.exitsWith(4, "key get -topic copy gone k").stdout)
	})
	user.run("a cursor", func(t *testing.T, s shell) {
		requireOrder(t, s.exitsWith(0, "consume -topic t -cursor c -f -n 2").stdout+s.exitsWith(0, "consume -topic t -cursor c").stdout)
		require.Empty(t, s.ok("consume -topic t -cursor c"))
	})
	user.run("batches", func(t *testing.T, _ shell) {
		var lines, done string
		for !strings.HasSuffix(lines, "f\n") {
			var batch struct {
				Records []struct{ Value string }
				Done    string
			}
			body := callTopicRoute(t, c, http.MethodPost, "t/cursors/h/next?n=9&done="+done)
			require.NoError(t, json.Unmarshal([]byte(body), &batch))
			require.NotEmpty(t, batch.Records, body)
			for _, r := range batch.Records {
				lines += r.Value + "\n"
			}
			done = batch.Done
		}
		requireOrder(t, lines)
	})
	user.run("more than a scan reads ahead", func(t *testing.T, s shell) {
		s.ok("topic create -keys history -partitions 2 big")
		conn := clustertest.Dial(t, c)
		const partitions = "101111101"
		for _, p := range partitions {
			_, err := conn.Topic("big:"+string(p)).Produce(t.Context(), &logv1.Record{Key: []byte(string(p)), Value: make([]byte, 900<<10)})
			require.NoError(t, err)
		}
		for _, newest := range []bool{false, true} {
			var got string
			require.NoError(t, conn.Topic("big").Scan(t.Context(), client.Range{NewestFirst: newest}, func(r *logv1.Record) error {
				require.Zero(t, r.GetAppendTime())
				got += string(r.GetKey())
				return nil
			}))
			require.Equal(t, partitions, got)
		}
	})
}
