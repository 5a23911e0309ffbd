package revoked_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/testutil"
)

func TestAChangedFileEndsWhatItRevokes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "revoked")
		reg := prometheus.NewRegistry()
		_, err := revoked.Open(revoked.Config{Path: path})
		require.ErrorIs(t, err, os.ErrNotExist, "a missing file must not read as an empty one")
		testutil.ReplaceFile(t, path, "principal ann")
		f, err := revoked.Open(revoked.Config{Path: path, Program: "logd", Registerer: reg})
		require.NoError(t, err)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = f.Run(ctx) }()
		holdFor := func(text string, d time.Duration) {
			testutil.ReplaceFile(t, path, text)
			time.Sleep(d)
			synctest.Wait()
		}
		isRevoked := func(name string) bool { return f.List().Check(revoked.Holder{Name: name}) != nil }

		ended := make(chan string, 4)
		track := func(name string) (func() bool, error) {
			return f.Track(revoked.Holder{Name: name}, func() { ended <- name })
		}
		_, err = track("ann")
		require.ErrorAs(t, err, new(*revoked.Error))
		closed, _ := track("bob")
		require.True(t, closed())
		untrackBob, _ := track("bob")
		untrackCarol, _ := track("carol")

		holdFor("", time.Second)
		require.True(t, isRevoked("ann"), "a file that is being written lets nobody in")
		holdFor("principal ann\nprincipal bob", 2*time.Second)
		require.Len(t, ended, 1)
		require.Equal(t, "bob", <-ended)
		require.False(t, untrackBob())

		holdFor("principal carol\nbob", 3*time.Second)
		require.True(t, isRevoked("bob"))
		require.False(t, isRevoked("carol"))
		require.Equal(t, 1.0, testutil.Metric(t, reg, "logd_revocations_failing"))
		_, err = f.Prepare()
		require.ErrorContains(t, err, "line 2")

		holdFor("principal ann", 2*time.Second)
		require.False(t, isRevoked("bob"))
		require.Zero(t, testutil.Metric(t, reg, "logd_revocations_failing"))
		require.True(t, untrackCarol())
	})
}
