package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/bucketcheck"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// bucketShell starts a store, and returns a shell with the variables for its prefix p.
func bucketShell(t *testing.T) (*s3test.Server, shell) {
	t.Parallel()
	server, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(server.Close)
	return server, shell{t, []string{
		"LOGD_BUCKET_URL=s3://logd/p", "LOGD_BUCKET_ENDPOINT=" + server.Endpoint, "LOGD_BUCKET_CREDENTIALS_FILE=" + server.CredentialsFile,
	}}
}

func TestBucketCheck(t *testing.T) {
	server, sh := bucketShell(t)
	store, err := s3.Open(server.Options("p"))
	require.NoError(t, err)
	defer store.Close()
	put := func(name string) { require.NoError(t, store.Replace(t.Context(), name, []byte("x"), "")) }

	shell{t, nil}.exitsWith(2, "bucket check")
	put(bucket.ProbesDir + "leftover")
	require.Regexp(t, `(?s)ok: write.*ok: delete.*is empty`, sh.ok("bucket check"))
	put("video.mp4")
	require.Contains(t, sh.ok("bucket check"), "no cluster's head")

	head := bucket.Head{Cluster: "c1", Token: "t", Points: []bucket.Point{{}, {Time: time.Unix(1e9, 0)}}}
	require.NoError(t, head.Write(t.Context(), store))
	server.SetFault(s3test.IgnoreConditions)
	got := sh.exitsWith(1, "bucket check")
	require.Contains(t, got.stderr, "ignores conditions")
	require.Contains(t, got.stdout, "cluster c1, with a restore point of 2001-09-09T01:46:40Z")

	server.SetFault(nil)
	put(bucket.ConflictName)
	var result bucketcheck.Result
	require.NoError(t, json.Unmarshal([]byte(sh.exitsWith(1, "bucket check -format json").stdout), &result))
	require.True(t, result.HasConflict && !result.IsOK, result)
	require.Contains(t, result.Error, "Stop all but one")
}

func TestBucketCheckTakesAKeyAndAStyle(t *testing.T) {
	server, sh := bucketShell(t)
	server.SetFault(s3test.KMS("alias/logs"))
	require.Contains(t, sh.exitsWith(1, "bucket check").stderr, "set kms_key")
	sh.ok("bucket check -bucket-kms-key alias/logs -bucket-addressing-style path")
	require.Contains(t, sh.exitsWith(1, "bucket check -bucket-addressing-style dns").stderr, "auto, path or virtual")
}

func TestValidateChecksTheBucketWithoutARequest(t *testing.T) {
	server, sh := bucketShell(t)
	file := filepath.Join(t.TempDir(), "serve.hcl")
	for text, want := range map[string]string{
		`bucket { ca_file = "missing.pem" }`:                               "missing.pem",
		"bucket { cache_size = \"300MiB\" }\nlimits { memory = \"1GiB\" }": "over half",
	} {
		testutil.ReplaceFile(t, file, text)
		require.Contains(t, sh.exitsWith(1, "validate -serve", file).stderr, want)
		sh.ok("validate -serve -no-files", file)
	}
	testutil.ReplaceFile(t, file, `bucket { region = "eu west" }`)
	require.Contains(t, sh.exitsWith(1, "validate -serve -no-files", file).stderr, "eu-west-1")
	require.Empty(t, server.Requests())
}

func TestCommandsOfANodeWhoseBucketFails(t *testing.T) {
	server, _ := bucketShell(t)
	denied := s3test.Refuse(http.StatusForbidden, "AccessDenied")
	server.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodGet { // an empty log waits until it can read the bucket
			store.ServeHTTP(w, r)
			return
		}
		denied(w, r, store)
	})
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes, o.Configure = 1, func(n *config.Node) {
			n.Bucket = config.Bucket{
				URL: "s3://logd/p", Endpoint: server.Endpoint, CredentialsFile: server.CredentialsFile, RestorePointInterval: time.Second, DeleteDelay: 2 * time.Second,
			}
		}
	})
	admin, address := adminShell(t, c, c.Nodes()[0]), c.Nodes()[0].Agent().AdminAddr()
	awaitStatus := func(pattern string) {
		testutil.Eventually(t, time.Minute, func() error {
			if text := (shell{t, nil}).ok("status -admin", address); !regexp.MustCompile(pattern).MatchString(text) {
				return errors.New(text)
			}
			return nil
		})
	}
	shell{t, nil}.exitsWith(0, "wait -timeout 1m -admin", address)
	admin.ok("topic create -keys newest t")
	admin.ok("produce -topic t -record-key k a b")
	awaitStatus(`(?s)the bucket fails: .*AccessDenied.*Restore point +none yet`)
	for path, want := range map[string]string{"/": "AccessDenied", "/api/status": "AccessDenied", "/metrics": "\nlogd_bucket_failing 1"} {
		page := testutil.Get(t.Context(), t, "http://"+address+path).Body
		require.Contains(t, page, want)
		require.NotContains(t, page, s3test.SecretKey)
	}

	server.SetFault(nil)
	awaitStatus(`Restore point .*up to date`)
	server.SetFault(denied)
	admin.ok("topic compact t")
	testutil.Eventually(t, time.Minute, func() error {
		if got := admin.exitsWith(1, "erase -wait -wait-timeout 2s"); !regexp.MustCompile(`(?s)Only the bucket.*the bucket .*AccessDenied`).MatchString(got.stdout + got.stderr) {
			return errors.New(got.stdout + got.stderr)
		}
		return nil
	})
	server.SetFault(nil)
	require.Regexp(t, `(?s)nor the bucket.*old versions`, admin.exitsWith(0, "erase -topic t -offset 1 -wait").stdout)
}
