package httpdoor_test

import (
	"testing"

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
