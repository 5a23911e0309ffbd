package agent_test

import (
	"bytes"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestABlockWithoutAMajorityKeepsALongerAgeThatACallerHasJustSet(t *testing.T) {
	t.Parallel()
	w, ctx := newWorld(t), testutil.Context(t, timeout)
	var meanwhile func()
	a, err := agent.Open(w.config("n1", 1), agent.Deps{Clock: func() time.Time {
		if bytes.Contains(debug.Stack(), []byte("ApplyBlock")) { // ApplyBlock has read the age, and timestamps its change
			meanwhile()
		}
		return time.Now()
	}})
	require.NoError(t, err)
	n := w.run(a)
	n.waitUntil("ready", isReady)
	admin := logv1.NewTopicsClient(w.dial(n, tlsconf.RoleAdmin))
	set := func(seconds uint64) {
		_, err := admin.SetTopic(ctx, &logv1.SetTopicRequest{Topic: "default", RetainSeconds: &seconds})
		require.NoError(t, err)
	}
	declare := func(age time.Duration) (seconds uint64) {
		require.NoError(t, a.DeclareAlone(ctx, "default", age))
		resp, err := admin.ListTopics(ctx, &logv1.ListTopicsRequest{})
		require.NoError(t, err)
		return resp.GetTopics()[0].GetRetainSeconds()
	}

	set(10)
	meanwhile = sync.OnceFunc(func() { set(30) })
	require.EqualValues(t, 30, declare(20*time.Second))
	require.EqualValues(t, 40, declare(40*time.Second))
}
