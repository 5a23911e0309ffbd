package e2e_test

import (
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// TestReload changes the configuration of running processes. On SIGHUP they apply all reloadable changes together. If
// the new configuration has an error, they apply none.
func TestReload(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.NodeConfig += "log { segment_size = \"1MiB\" }\n" })
	w.up()
	client := logv1.NewLogClient(w.naive())
	value := make([]byte, 200<<10)
	for range 50 {
		_, _ = rand.Read(value) // retain.size counts compressed bytes
		_, err := client.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: value}})
		require.NoError(t, err)
	}
	lowest := func() uint64 {
		res, err := client.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
		require.NoError(t, err)
		return res.GetLowest()
	}
	reload := func(p *harness.Process, wantLog string) {
		t.Helper()
		before := len(testutil.ReadFile(t, p.Log)) // a byte count, since earlier lines may drop out of a tail
		require.NoError(t, p.Signal(syscall.SIGHUP))
		w.until(p.Name+" says "+wantLog, func() error {
			if logged := testutil.ReadFile(t, p.Log)[before:]; !strings.Contains(logged, wantLog) {
				return errors.New(logged)
			}
			return nil
		})
	}

	n := w.Nodes[0]
	good := testutil.ReadFile(t, n.Config)
	testutil.ReplaceFile(t, n.Config, good+"retain { size = \"4MiB\" \n")
	reload(n.Process, "Nothing was changed")
	require.Zero(t, w.gauge(n.Admin, "logd_config_last_reload_successful"))
	testutil.ReplaceFile(t, n.Config, strings.Replace(good, "[", "[\"localhost:1\", ", 1)+"retain { size = \"4MiB\" }\n")
	reload(n.Process, "a restart is needed for retry_join")
	require.Zero(t, lowest())

	testutil.ReplaceFile(t, n.Config, good)
	for _, n := range w.Nodes {
		testutil.ReplaceFile(t, n.Config, strings.Replace(testutil.ReadFile(t, n.Config), `"info"`, `"debug"`, 1)+"retain { size = \"4MiB\" }\n")
		reload(n.Process, "reloaded: took=")
		require.InDelta(t, 1, w.gauge(n.Admin, "logd_config_last_reload_successful"), 0)
	}
	require.Eventually(t, func() bool { return lowest() > 0 }, waitTimeout, 50*time.Millisecond, "the new retention limit takes effect")
	require.Eventually(t, func() bool { return strings.Contains(n.Tail(1000), "[DEBUG]") }, waitTimeout, 50*time.Millisecond)

	// If certificates fail to load, the other changes are not applied either.
	key := w.Cert(n.Name).Key
	require.NoError(t, os.Chmod(key, 0o644))
	testutil.ReplaceFile(t, n.Config, strings.Replace(testutil.ReadFile(t, n.Config), `"debug"`, `"trace"`, 1))
	reload(n.Process, "Nothing was changed")
	require.NoError(t, os.Chmod(key, 0o600))
	reload(n.Process, "reloaded: took=")

	// Set a rate limit, exceed it and remove it again: first on all nodes, then on the proxy. The nodes charge the
	// proxy's requests to the proxy's clients.
	const limits = "limits { request_rate = 10 }\n"
	setRateLimit := func(set bool, p *harness.Process, file string) {
		t.Helper()
		text := strings.ReplaceAll(testutil.ReadFile(t, file), limits, "")
		if set {
			text += limits
		}
		testutil.ReplaceFile(t, file, text)
		reload(p, "reloaded: took=")
	}
	countRefused := func() (refused int) {
		errs := make([]error, 200)
		var calls sync.WaitGroup // at once, so that they exceed the rate on a slow machine too
		for i := range errs {
			calls.Go(func() { _, errs[i] = client.GetOffsets(w.ctx, &logv1.GetOffsetsRequest{}) })
		}
		calls.Wait()
		for _, err := range errs {
			if err != nil {
				require.ErrorContains(t, err, "request_rate")
				refused++
			}
		}
		return refused
	}
	require.Zero(t, countRefused())
	for _, set := range []bool{true, false} {
		for _, n := range w.Nodes {
			setRateLimit(set, n.Process, n.Config)
		}
		require.Equal(t, set, countRefused() > 0)
	}
	for _, set := range []bool{true, false} {
		setRateLimit(set, w.Proxy[0].Process, w.Proxy[0].Config)
		require.Equal(t, set, countRefused() > 0)
	}

	p := w.Proxy[0]
	text := strings.Replace(testutil.ReadFile(t, p.Config), `"info"`, `"debug"`, 1)
	testutil.ReplaceFile(t, p.Config, text)
	reload(p.Process, "reloaded: took=")
	require.InDelta(t, 1, w.gauge(p.Admin, "logproxy_config_last_reload_successful"), 0)
	testutil.ReplaceFile(t, p.Config, text+"principal = \"another\"\n")
	reload(p.Process, "a restart is needed for principal")
	require.Zero(t, w.gauge(p.Admin, "logproxy_config_last_reload_successful"))
}
