package httpdoor_test

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestTopicsAreManaged(t *testing.T) {
	w := fixture{t, clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes, o.Heartbeat, o.Logger, o.Configure = 1, 0, nil, func(n *config.Node) { n.Topics.Create = false }
	})}
	const topic = "/v1/topics/orders"
	manager, user := w.start(), w.start(func(c *config.Proxy) { c.Principal = "client" })

	manager.post(topic+"/records", "a").expect(404)
	user.do("PUT", topic+"?retain_age=7d", "").expect(403, "manage")
	manager.do("PUT", topic+"?retain_age=7d", "").expect(201, `"id":2`, `"retain_seconds":604800`)
	user.do("PATCH", topic+"?retain_age=1h", "").expect(403, "client lacks the permission manage")
	manager.do("PATCH", topic, `{"retain_age":"1h"}`).expect(200, `"retain_seconds":3600`)
	manager.do("PATCH", topic, `{"retain_age":0}`).expect(200, `"retain_seconds":0`)
	user.do("PUT", topic+"2?retain_size=1MiB&keep_unfinished=true", "").expect(403, "manage")
	manager.do("PATCH", topic+"?keep_unfinished=true", "").expect(400, "needs a retain_size")
	manager.do("PATCH", topic+"?retain_size=1MB", "").expect(400, "512MiB")
	manager.do("PATCH", topic, `{"retain_size":"1MiB","keep_unfinished":true}`).expect(200)
	manager.do("PATCH", topic+"?retain_age=1h", "").expect(200, `"retain_bytes":1048576,"keep_unfinished":true`)
	for _, query := range []string{"", "?retain_age=", "?retain_age=7", "?retain_age=-1h", "?retain_age=500ms", "?retain=1h"} {
		manager.do("PATCH", topic+query, "").expect(400, "retain_age")
	}

	user.do("DELETE", topic, "").expect(403, "manage")
	manager.do("DELETE", topic+"?topic_id=", "").expect(400)
	manager.do("DELETE", topic+"?topic_id=2", "").expect(204)
	manager.do("PUT", topic, "").expect(201)
	manager.do("DELETE", topic+"?topic_id=2", "").expect(404, "TOPIC_NOT_FOUND") // a late retry
	manager.do("DELETE", topic, `{"topic_id":2}`).expect(404)
	manager.do("DELETE", topic, "").expect(204)
	manager.do("PATCH", topic+"?retain_age=1h", "").expect(404)
}

func TestListsAcrossTopics(t *testing.T) {
	w := fixture{t, clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })}
	s := w.start()
	for _, topic := range []string{"a.Zebra", "b.horse", "c.zebras"} {
		s.do("PUT", "/v1/topics/"+topic, "").expect(201)
	}
	for _, path := range []string{"a.Zebra/%s/one", "a.Zebra/%s/two", "b.horse/%s/other", "b.horse/%s/zebra"} {
		s.post("/v1/topics/"+fmt.Sprintf(path, "cursors")+"/rewind?to=0", "").expect(200)
		s.do("PUT", "/v1/topics/"+fmt.Sprintf(path, "queues"), "").expect(200)
	}
	listed := func(path string, more bool) (names []string) {
		body := s.get(path).expect(200, fmt.Sprint(`"more":`, more)).body
		for _, m := range regexp.MustCompile(`"name":"(.*?)"`).FindAllStringSubmatch(body, -1) {
			names = append(names, m[1])
		}
		return names
	}
	require.Equal(w, []string{"a.Zebra"}, listed("/v1/topics?contains=zEB&n=1", true))
	require.Equal(w, []string{"c.zebras"}, listed("/v1/topics?contains=+zEB+&n=1&after=a.Zebra.dead", false))
	require.Empty(w, listed("/v1/topics?contains=zeb&prefix=b", false))
	for _, list := range []string{"/v1/cursors", "/v1/queues"} {
		require.Equal(w, []string{"one"}, listed(list+"?contains=ZEB&n=1", true))
		require.Equal(w, []string{"two", "zebra"}, listed(list+"?contains=ZEB&n=2&after=a.Zebra/one", false))
		require.Equal(w, []string{"other"}, listed(list+"?n=1&after=b.horse/a", true))
		s.get(list+"?after=one").expect(400, "orders/billing")
	}

	const queue = "/v1/topics/a.Zebra/queues/one"
	s.do("PATCH", queue+"?paused=true", "").expect(200, `"paused":true`)
	s.do("DELETE", queue, "").expect(204)
	s.do("PATCH", queue+"?paused=true", "").expect(404, "QUEUE_NOT_FOUND")
	s.get("/v1/topics?prefix=a.Zebra").expect(200, `"cursors":2,"queues":1`)
	require.NotRegexp(w, "cursors|queues", s.get("/v1/topics?prefix=c.zebras").expect(200).body)
}
