package k8s_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
)

// The bucket overlay's pods lose all volumes, and come back as docs/ops/kubernetes.md says.
func TestThePodsAreRestoredFromTheBucket(t *testing.T) {
	store, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(func() { store.Close() })
	o := newOperatorShell(t)
	o.createSecrets(t)
	k := newKubelet(t, func(namespace string) secrets { return o.secrets(t, namespace) })
	k.replacements = []string{"https://s3.example.net", store.Endpoint, "example-logs", s3test.Bucket, "bucket {", "bucket {\nrestore_point_interval = \"1s\""}
	all := k.assignAddresses(rendered(t, "overlays/bucket"))
	require.Equal(t, "https://s3.example.net", all[0].load(t, all[0].agent(t)).node.Bucket.Endpoint, "the test must replace the endpoint")
	start := func(pods ...pod) (running []*process) {
		for _, p := range pods {
			running = append(running, k.start(p, p.agent(t)))
		}
		for _, r := range running {
			k.waitProbe(r, r.c.ReadinessProbe)
		}
		return running
	}
	client := " -address " + k.ips[all[3].name] + ":8410 -ca-cert cluster/ca/ca.pem -cert alice.pem -key alice-key.pem"

	running := start(all...)
	o.run(t, "echo kept | logd produce"+client)
	producedAt, check := time.Now(), all[0].agent(t)
	check.Command = strings.Fields("logd bucket check -config /etc/logd/config -format json")
	eventually(t, func() bool {
		o.run(t, "echo later | logd produce"+client) // an idle cluster makes no further point
		r := k.start(all[0], check)
		r.waitExit(t)
		var result struct {
			Point time.Time `json:"restore_point"`
		}
		require.NoError(t, json.Unmarshal([]byte(r.output(t)), &result))
		return result.Point.After(producedAt)
	}, "a restore point has the record")
	for _, r := range running {
		require.NoError(t, r.cmd.Process.Kill())
		<-r.done
	}

	k.claims = t.TempDir()
	first := pods(restoreExample(t))[0]
	k.start(first, first.spec.InitContainers[0]).waitExit(t)
	k.start(first, first.spec.InitContainers[0]).waitExit(t) // as when the pod is replaced
	start(first)
	start(all[1:]...)
	o.run(t, "logd consume -from earliest"+client+" | grep -x kept")
}
