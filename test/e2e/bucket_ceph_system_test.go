package e2e_test

import (
	"crypto/rand"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/signer"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// The store is Debian's Ceph. Its network has only a loopback device.
func TestSystemBucketOnCeph(t *testing.T) {
	suite.Join(t, "bucket")
	root := filepath.Join(os.Getenv(toolsMark), "ceph")
	require.DirExists(t, root, "make test-bucket unpacks it")
	if !inOwnNetwork(t) {
		return
	}
	require.NoError(t, harness.IP("link set lo up"))
	b := harness.Bucket{Endpoint: "http://127.0.0.1:21480", Name: "history", AccessKey: "logd", SecretKey: rand.Text()}
	gateway := startCeph(t, root, b)
	s := bucketScenario{Bucket: b, localBytes: 2 << 20, rounds: 1, stopStore: func() { require.NoError(t, gateway.Kill()) }}
	s.startStore = func() {
		require.NoError(t, gateway.Start())
		require.NoError(t, harness.Within(t.Context(), waitTimeout, "the gateway responds", func() error {
			_, err := harness.Get(t.Context(), b.Endpoint)
			return err
		}))
	}
	s.startStore()
	createBucket(t, b)
	requireOneWriterWins(t, b)

	w, want := s.fill(t)
	w = s.restore(w, want, firstPrefix, firstPrefix, "-take-over")
	s.settings = `kms_key = "test-key"`
	s.restore(w, want, firstPrefix, "encrypted")
}

// startCeph starts the monitor and the OSD of testdata/ceph.conf, and creates the user of b. The caller starts the gateway.
func startCeph(t *testing.T, root string, b harness.Bucket) (gateway *harness.Process) {
	classes, err := filepath.Glob(root + "/usr/lib/*/rados-classes")
	require.NoError(t, err)
	require.Len(t, classes, 1)
	lib, data := filepath.Dir(classes[0]), t.TempDir()
	conf := strings.NewReplacer("${LIB}", lib, "${DATA}", data).Replace(testutil.ReadFile(t, "testdata/ceph.conf"))
	testutil.ReplaceFile(t, data+"/ceph.conf", conf)
	require.NoError(t, os.Mkdir(data+"/osd", 0o700))
	env := []string{
		"CEPH_CONF=" + data + "/ceph.conf",
		"LD_LIBRARY_PATH=" + strings.Join([]string{lib, lib + "/ceph", root + "/usr/lib", root + "/lib/" + filepath.Base(lib)}, ":"),
		"PYTHONPATH=" + root + "/usr/lib/python3/dist-packages",
	}
	daemon := func(name string, args ...string) *harness.Process {
		p := &harness.Process{Name: name, Path: root + "/usr/bin/" + name, Args: args, Env: env, Log: filepath.Join(t.TempDir(), "log")}
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the end of the log of %s:\n%s", name, p.Tail(10))
			}
			require.NoError(t, p.Close())
		})
		return p
	}
	run := func(name string, args ...string) {
		cmd := exec.CommandContext(t.Context(), root+"/usr/bin/"+name, args...)
		cmd.Env = append(os.Environ(), env...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", name, out)
	}
	run("monmaptool", "--create", "--addv", "a", "[v2:127.0.0.1:21300]", data+"/monmap")
	run("ceph-mon", "-i", "a", "--mkfs", "--monmap", data+"/monmap")
	require.NoError(t, daemon("ceph-mon", "-i", "a", "-d").Start())
	run("ceph", "osd", "create")
	run("ceph-osd", "-i", "0", "--mkfs")
	require.NoError(t, daemon("ceph-osd", "-i", "0", "-d").Start())
	run("radosgw-admin", "user", "create", "--uid", "logd", "--display-name", "logd", "--access-key", b.AccessKey, "--secret", b.SecretKey)
	return daemon("radosgw", "-d")
}

func createBucket(t *testing.T, b harness.Bucket) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, b.Endpoint+"/"+b.Name, nil)
	require.NoError(t, err)
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	response, err := http.DefaultClient.Do(signer.SignV4(*req, b.AccessKey, b.SecretKey, "", "us-east-1"))
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusOK, response.StatusCode)
}

// requireOneWriterWins races conditional writes, which logd bucket check makes only one at a time.
func requireOneWriterWins(t *testing.T, b harness.Bucket) {
	t.Setenv("AWS_ACCESS_KEY_ID", b.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", b.SecretKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
	store, err := s3.Open(s3.Options{URL: b.URL("race"), Endpoint: b.Endpoint, Region: "us-east-1"})
	require.NoError(t, err)
	defer store.Close()
	ctx, version := t.Context(), ""
	for round := range 40 {
		var writers errgroup.Group
		var winner atomic.Value
		for range 8 {
			writers.Go(func() error {
				text := rand.Text()
				err := store.Replace(ctx, bucket.HeadName, []byte(text), version)
				if errors.Is(err, bucket.ErrChanged) {
					return nil
				}
				if err == nil && winner.Swap(text) != nil {
					return errors.New("two writers have replaced one version")
				}
				return err
			})
		}
		require.NoError(t, writers.Wait(), "round %d", round)
		var stored []byte
		stored, version, err = store.Load(ctx, bucket.HeadName)
		require.NoError(t, err)
		require.Equal(t, winner.Load(), string(stored))
		if round%2 == 1 { // the next round races to create it
			require.NoError(t, store.Delete(ctx, bucket.HeadName))
			require.ErrorIs(t, store.Replace(ctx, bucket.HeadName, stored, version), bucket.ErrChanged)
			version = ""
		}
	}
}
