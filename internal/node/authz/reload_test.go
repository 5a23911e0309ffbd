package authz_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/testutil"
)

// onlyProducer returns a policy that allows only the named principal to produce.
func onlyProducer(name string) string { return "p, " + name + ", *, produce\n" }

// watchedAuthorizer is an Authorizer that runs in a bubble.
type watchedAuthorizer struct {
	*authz.Authorizer
	files
	log *testutil.Log
	reg *prometheus.Registry
}

// watch runs test in virtual time, with an Authorizer that checks its files.
func watch(t *testing.T, policy string, test func(t *testing.T, w *watchedAuthorizer)) {
	testutil.Bubble(t, func(t *testing.T) {
		w := &watchedAuthorizer{files: write(t, "", policy), log: new(testutil.Log), reg: prometheus.NewRegistry()}
		a, err := authz.Open(authz.Options{
			Files: w.Files, Registerer: w.reg, Logger: hclog.New(&hclog.LoggerOptions{Output: w.log, Level: hclog.Info}),
		})
		require.NoError(t, err)
		w.Authorizer = a
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = a.Run(ctx) }()
		test(t, w)
		cancel()
		synctest.Wait()
	})
}

// awaitPolls waits until the files have been checked n times.
func (w *watchedAuthorizer) awaitPolls(n int) {
	time.Sleep(time.Duration(n) * time.Second)
	synctest.Wait()
}

func (w *watchedAuthorizer) canCall(name string) bool {
	return canCall(w.Authorizer, named("client", name), produce)
}

func (w *watchedAuthorizer) metric(t *testing.T, name string) float64 {
	t.Helper()
	v, ok := testutil.Metrics(t, w.reg)[name]
	require.True(t, ok, "no metric %s", name)
	return v
}

func TestChangedFilesAreReloaded(t *testing.T) {
	watch(t, onlyProducer("alice"), func(t *testing.T, w *watchedAuthorizer) {
		grant, err := w.Check(named("client", "alice"), produce)
		require.NoError(t, err)
		require.False(t, w.canCall("bob"))
		w.awaitPolls(3)
		require.False(t, wait.IsClosed(grant.Changed()), "nothing has changed")

		w.policy(onlyProducer("bob"))
		w.awaitPolls(3)
		require.True(t, w.canCall("bob"), "a reload drops cached decisions")
		require.False(t, w.canCall("alice"), "a reload drops cached decisions")
		require.True(t, wait.IsClosed(grant.Changed()))
		_, err = w.Renew(grant)
		require.ErrorContains(t, err, "/log.v1.Log/Produce: alice may not produce")
		require.InDelta(t, 1, w.metric(t, "logd_acl_reloads_total ok"), 0)
		require.InDelta(t, 3, w.metric(t, "logd_acl_denied_total produce"), 0)
		require.Equal(t, 1, strings.Count(w.log.String(), "new acl files are in force"))
	})
}

func TestABadFileKeepsTheOldRules(t *testing.T) {
	watch(t, onlyProducer("alice"), func(t *testing.T, w *watchedAuthorizer) {
		grant, err := w.Check(named("client", "alice"), produce)
		require.NoError(t, err)
		for i, bad := range []string{"", onlyProducer("bob") + "p, carol, *, pro", "p, bob\n"} {
			w.policy(bad)
			w.awaitPolls(5)
			require.True(t, w.canCall("alice"), "%q", bad)
			require.False(t, w.canCall("bob"), "%q", bad)
			require.InDelta(t, 1, w.metric(t, "logd_acl_reload_failing"), 0)
			require.InDelta(t, i+1, w.metric(t, "logd_acl_reloads_total failed"), 0, "each bad file is reported once")
			require.Equal(t, i+1, strings.Count(w.log.String(), "[ERROR]"), "each bad file is reported once")
		}
		require.NoError(t, os.Remove(w.Policy))
		w.awaitPolls(5)
		require.True(t, w.canCall("alice"))
		require.InDelta(t, 4, w.metric(t, "logd_acl_reloads_total failed"), 0)
		require.ErrorIs(t, w.Reload(), os.ErrNotExist, "an explicit reload returns the error again")
		require.InDelta(t, 5, w.metric(t, "logd_acl_reloads_total failed"), 0)
		require.False(t, wait.IsClosed(grant.Changed()))

		w.policy(onlyProducer("alice"))
		w.awaitPolls(5)
		require.InDelta(t, 0, w.metric(t, "logd_acl_reload_failing"), 0, "restoring the loaded content clears the failure")
		require.False(t, wait.IsClosed(grant.Changed()))
		w.policy(onlyProducer("bob"))
		w.awaitPolls(5)
		require.True(t, w.canCall("bob"))
	})
}

// A file that is being written in place is not used half-written. It would load, and shut out the principals in
// the other half.
func TestAFileIsNotLoadedWhileItChanges(t *testing.T) {
	watch(t, onlyProducer("alice"), func(t *testing.T, w *watchedAuthorizer) {
		text := onlyProducer("bob")
		for range 10 {
			w.policy(text)
			w.awaitPolls(1)
			require.False(t, w.canCall("bob"), "a file that still changes is not loaded")
			text += onlyProducer("carol")
		}
		w.policy(text + onlyProducer("alice"))
		w.awaitPolls(3)
		require.True(t, w.canCall("bob"))
		require.True(t, w.canCall("alice"))
		require.InDelta(t, 1, w.metric(t, "logd_acl_reloads_total ok"), 0)
	})
}

func TestReloadTakesEffectAtOnce(t *testing.T) {
	watch(t, onlyProducer("alice"), func(t *testing.T, w *watchedAuthorizer) {
		w.policy(onlyProducer("bob"))
		require.NoError(t, w.Reload())
		require.True(t, w.canCall("bob"))
	})
	require.NoError(t, authz.ByRole().Reload(), "there is nothing to reload")
}

// Kubernetes mounts a ConfigMap as links to links, and swaps one of them.
func TestASwappedSymlinkIsReloaded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		dir := t.TempDir()
		for name, principal := range map[string]string{"one": "alice", "two": "bob"} {
			require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
			require.NoError(t, os.WriteFile(filepath.Join(dir, name, "policy.csv"), []byte(onlyProducer(principal)), 0o600))
		}
		require.NoError(t, os.Symlink("one", filepath.Join(dir, "..data")))
		file := filepath.Join(dir, "policy.csv")
		require.NoError(t, os.Symlink("..data/policy.csv", file))
		a, err := authz.Open(authz.Options{Files: authz.Files{Policy: file}})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = a.Run(ctx) }()
		require.NoError(t, os.Symlink("two", filepath.Join(dir, "..tmp")))
		require.NoError(t, os.Rename(filepath.Join(dir, "..tmp"), filepath.Join(dir, "..data")))
		time.Sleep(3 * time.Second)
		synctest.Wait()
		require.True(t, canCall(a, named("client", "bob"), produce))
		require.False(t, canCall(a, named("client", "alice"), produce))
	})
}

// A caller that is notified of a reload, or is admitted during one, ends up with the new rules. When a reload replaces
// the rules under which a Grant was given, the Grant's Changed channel always fires.
func TestReloadsRaceCalls(t *testing.T) {
	f := write(t, "", onlyProducer("alice"))
	a, err := authz.Open(authz.Options{Files: f.Files})
	require.NoError(t, err)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for !wait.IsClosed(stop) {
				var g authz.Grant
				var err error
				for g, err = a.Check(named("client", "alice"), produce); err == nil; g, err = a.Renew(g) {
					select {
					case <-g.Changed():
						continue
					case <-stop:
						return
					}
				}
			}
		})
	}
	for i := range 300 {
		if i%2 == 0 {
			f.policy(onlyProducer("bob"))
		} else {
			f.policy(onlyProducer("alice"))
		}
		require.NoError(t, a.Reload())
		require.Equal(t, i%2 == 1, canCall(a, named("client", "alice"), produce), "the old rules were in force after Reload")
	}
	close(stop)
	wg.Wait()
}

func TestOpenWithoutFilesWarnsOnce(t *testing.T) {
	var log bytes.Buffer
	reg := prometheus.NewRegistry()
	a, err := authz.Open(authz.Options{Registerer: reg, Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
	require.NoError(t, err)
	require.True(t, canCall(a, named("client", "anybody"), produce))
	require.False(t, canCall(a, named("client", "anybody"), "/node.v1.Node/Join"))
	require.Equal(t, 1, strings.Count(log.String(), "[WARN]"), log.String())
	problems, err := promtest.GatherAndLint(reg)
	require.NoError(t, err)
	require.Empty(t, problems)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, a.Run(ctx))
}
