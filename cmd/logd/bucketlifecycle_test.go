package main

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// expiresBelow is the fault of a store with a lifecycle rule for the paths with that part.
func expiresBelow(part string) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.Contains(r.URL.Path, part) {
			w.Header().Set("X-Amz-Expiration", `expiry-date="Sun, 31 Jan 2100 00:00:00 GMT", rule-id="logs-30d"`)
		}
		store.ServeHTTP(w, r)
	}
}

func TestCommandsNameALifecycleRule(t *testing.T) {
	server, sh := bucketShell(t)
	require.NotContains(t, sh.ok("bucket check"), "lifecycle")
	server.SetFault(expiresBelow("/p/"))
	require.Regexp(t, `lifecycle rule "logs-30d" .* 2100-01-31`, sh.ok("bucket check"))

	server.SetFault(expiresBelow("/p/packs/"))
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) {
			n.Bucket = config.Bucket{
				URL: "s3://logd/p", Endpoint: server.Endpoint, CredentialsFile: server.CredentialsFile, RestorePointInterval: time.Second, DeleteDelay: 2 * time.Second,
			}
		}
	})
	address := c.Nodes()[0].Agent().AdminAddr()
	adminShell(t, c, c.Nodes()[0]).ok("produce -topic t a")
	testutil.Eventually(t, time.Minute, func() error {
		if text := (shell{t, nil}).ok("status -admin", address); !strings.Contains(text, `lifecycle rule "logs-30d" deletes`) {
			return errors.New(text)
		}
		return nil
	})
	require.Contains(t, testutil.Get(t.Context(), t, "http://"+address+"/metrics").Body, "\nlogd_bucket_failing 1")
	require.Regexp(t, `"lifecycle_rule": ?"logs-30d"`, sh.ok("bucket check -format json"))
}
