package nomad_test

import (
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func drainTime(n *config.Node, p *config.Proxy) time.Duration {
	if n != nil {
		return n.DrainTimeout
	}
	return p.DrainDelay + p.DrainTimeout
}

func TestTheProgramsAcceptTheCommandLines(t *testing.T) {
	for _, p := range programTasks(t) {
		_, rest, err := programs.Check(p.argv(t))
		require.NoError(t, err, "%s/%s", p.job, p.Name)
		require.Equal(t, p.job == "restore", len(rest) > 0, rest)
		require.Equal(t, "65532:65532", p.User)
		require.Equal(t, true, p.Config["readonly_rootfs"])
		require.Equal(t, []string{"all"}, p.Config["cap_drop"])
		require.Equal(t, []string{"no-new-privileges"}, p.Config["security_opt"])
		require.NotEmpty(t, p.Config["image"])
	}
}

func TestTheKillTimeoutCoversTheDrain(t *testing.T) {
	maxKill := clientConfig(t).maxKill
	for _, p := range programTasks(t) {
		if p.Lifecycle != nil && !p.Lifecycle.Sidecar {
			continue // it ends by itself
		}
		require.Equal(t, "SIGTERM", p.KillSignal, p.Name)
		require.LessOrEqual(t, *p.KillTimeout, maxKill, "the Nomad client caps kill_timeout at max_kill_timeout")
	}
	for _, p := range agents(t) {
		require.Greater(t, *p.KillTimeout, drainTime(p.load(t)), p.job)
	}
}

// The sidecar starts before the program and stops after it. The program starts when the log is usable, and the
// group ends when the program does.
func TestSidecarsOutliveThePrograms(t *testing.T) {
	for _, name := range []string{"app", "batch"} {
		g := group(t, jobs(t)[name])
		require.Len(t, g.Tasks, 3)
		sidecar, wait, program := g.Tasks[0], g.Tasks[1], g.Tasks[2]
		require.Equal(t, &api.TaskLifecycle{Hook: api.TaskLifecycleHookPrestart, Sidecar: true}, sidecar.Lifecycle)
		require.Equal(t, &api.TaskLifecycle{Hook: api.TaskLifecycleHookPrestart}, wait.Lifecycle)
		require.Nil(t, program.Lifecycle)
		require.True(t, program.Leader)
		require.Equal(t, "bridge", g.Networks[0].Mode, "tasks share a loopback")

		_, proxy := jobTask{name, *jobs(t)[name].ID, g, sidecar}.load(t)
		listener := config.DefaultProxy().Listener
		listener.RequireHeader = "Logd-Client"
		require.Equal(t, listener, proxy.Listener, "the proxy listens at the clients' default address")
		require.Equal(t, []string{"logproxy", "wait", "-timeout", "5m"}, jobTask{Task: wait}.argv(t))
		require.Equal(t, portOf(t, config.DefaultProxy().Admin.Address), portOf(t, proxy.Admin.Address), "the admin server has the default port of logproxy wait")
		require.Empty(t, program.Env)
		require.Empty(t, program.Templates)
	}
	require.Equal(t, api.JobTypeBatch, *jobs(t)["batch"].Type)
	require.Equal(t, api.JobTypeSystem, *jobs(t)["system"].Type)
}

func TestMemoryLimitsAreInOrder(t *testing.T) {
	for _, p := range agents(t) {
		require.NotContains(t, p.Env, "GOMEMLIMIT", "the task's limit is the only one")
		if node, proxy := p.load(t); node == nil {
			require.Equal(t, config.DefaultProxy().Limits.Memory, proxy.Limits.Memory)
		} else {
			require.Less(t, int((node.Log.CacheSize+node.Log.MaxInFlight)>>20), *p.Resources.MemoryMB/2)
		}
	}
}
