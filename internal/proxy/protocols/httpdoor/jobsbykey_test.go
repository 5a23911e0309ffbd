package httpdoor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestJobsByKey(t *testing.T) {
	const topic, queue = "/v1/topics/mail", "/v1/topics/mail/queues/q"
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	s := fixture{t, c}.start()
	s.do("PUT", topic+"?retain_age=1d", "").expect(201)
	s.do("PUT", queue, "").expect(200)
	s.get(queue+"/jobs?key=ann").expect(409, "KEYS_DISABLED")
	s.do("PATCH", topic+"?keys=history", "").expect(200)
	s.do("PUT", topic+"/keys/%00%FF", "binary").expect(200)
	s.post(topic+"/records", strings.Repeat(`{"key":"ann","value":"v"}`+"\n", 4200), asLines).expect(200)
	s.do("DELETE", topic+"/keys/ann", "").expect(200)
	s.get(queue+"/jobs?key=ann&after=7&n=1").expect(200, `[{"offset":8,`, `"more":true`)

	for _, bad := range []string{"/cancel?key=", "/cancel?key=ann&offsets=0", "/move?due=1h", "/move?key=ann", "/move?key=nobody&due=soon"} {
		s.post(queue+bad, "").expect(400)
	}
	s.get(queue + "/jobs?key=").expect(400)
	s.post(queue+"/move?key=ann&due=2d", "").expect(400, "keeps its record for only 1d")
	s.get(queue+"/jobs?key=ann&state=scheduled").expect(200, `"jobs":[]`, `"more":false`)

	s.post(queue+"/move?key=ann&due=2h", "").expect(200, `{"count":4200}`)
	s.post(queue+"/cancel", `{"key":"ann"}`).expect(200, `{"count":4200}`)
	s.post(queue+"/cancel?key=ann", "").expect(200, `{"count":0}`)
	due := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	s.post(queue+"/move", `{"offsets":[0,4201],"due":"`+due+`"}`).expect(409, "1 of the 2 jobs", `"count":1`)
	s.post(queue+"/move?offsets=0,0&due="+due, "").expect(200, `{"count":1}`)
	s.post(queue+"/move?key=ann&due=1h", "").expect(409, `"count":0`)
	s.get(queue+"/jobs?key=%00%FF").expect(200, `[{"offset":0,"state":"scheduled"`, due)

	// The node's first page now has only finished jobs.
	s.post(topic+"/records", "urgent", "Logd-Key: ann", "Logd-Priority: 3").expect(200)
	s.get(queue+"/jobs?key=ann").expect(200, `[{"offset":4202,"state":"ready","failures":0,"expired_leases":0,"priority":3,`)
	q := clustertest.Dial(t, c).Topic("mail").Queue("q")
	moved, err := q.MoveKey(t.Context(), client.After(time.Hour), "ann")
	require.NoError(t, err)
	cancelled, err := q.CancelKey(t.Context(), "\x00\xff")
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 1}, []uint64{moved, cancelled})
	_, err = q.CancelKey(t.Context(), "")
	require.ErrorContains(t, err, "is empty")
	s.get(queue+"/jobs").expect(200, `[{"offset":4202,"state":"scheduled"`)
}
