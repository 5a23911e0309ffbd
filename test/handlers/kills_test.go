package handlers

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// Two pods share a queue. The sidecar of one has a deliver block in its file, and the other has variables.
func TestSystemEachJobHasOneOutputDespiteKills(t *testing.T) {
	suite.Join(t, "handlers")
	forEachProgram(t, func(t *testing.T, p program) {
		cluster, c := startCluster(t)
		first, second := newHandler(t, p), newHandler(t, p)
		pods := []*pod{startPod(t, cluster, first, block(first.url), nil), startPod(t, cluster, second, "", variables("LOGPROXY", second.url))}
		o := newOrders(t, c)
		stopLoad := o.load()
		awaitWork := func() {
			for _, pod := range pods {
				pod.awaitWork()
			}
		}
		awaitWork()

		rounds := 2 // one for each pod
		if *libraries != "" {
			rounds = 4
		}
		for round := range rounds {
			pod := pods[round%len(pods)]
			pod.restartHandler(pod.handler.killGroup)
			awaitWork()
			pod.restartHandler(func() error { return pod.handler.Signal(syscall.SIGTERM) })
			awaitWork()
			require.NoError(t, pod.sidecar.Kill())
			require.NoError(t, pod.sidecar.Start())
			awaitWork()

			leader, err := cluster.Leader(t.Context())
			require.NoError(t, err)
			if round == rounds-1 { // so the poison also meets a new leader
				require.NoError(t, o.produce(poison))
			}
			require.NoError(t, leader.Kill())
			awaitWork()
			require.NoError(t, leader.Start())
			require.NoError(t, cluster.NodeReady(t.Context(), leader))
		}
		o.awaitQueue("the death of the poison", func(q *logv1.Queue) bool { return q.GetDead() > 0 })
		awaitWork()
		stopLoad()

		dead := o.check()
		require.Len(t, dead, 1, "%v", dead)
		assert.Equal(t, poison, string(dead[0].GetRecord().GetValue()))
		assert.EqualValues(t, maxAttempts, dead[0].GetFailures())
	})
}

// pod is a handler and its sidecar.
type pod struct {
	t       *testing.T
	handler *handler
	sidecar *harness.Proxy
}

// startPod starts the sidecar first, as Kubernetes does.
func startPod(t *testing.T, cluster *harness.Cluster, h *handler, config string, env []string) *pod {
	t.Helper()
	sidecar, err := cluster.AddProxy(config)
	require.NoError(t, err)
	sidecar.Env = env
	showLogOnFailure(t, sidecar.Process)
	require.NoError(t, sidecar.Start())
	require.NoError(t, cluster.ProxyReady(t.Context(), sidecar))
	h.supervise(t)
	return &pod{t: t, handler: h, sidecar: sidecar}
}

// restartHandler calls end, and waits until the supervisor has started another process.
func (p *pod) restartHandler(end func() error) {
	p.t.Helper()
	old := p.handler.PID()
	require.NoError(p.t, end())
	await(p.t, "a new handler", func() error {
		if p.handler.PID() == old {
			return fmt.Errorf("process %d is the last one", old)
		}
		return nil
	})
}

// awaitWork waits until the pod has finished more jobs than it can have in flight.
func (p *pod) awaitWork() {
	p.t.Helper()
	goal := 0.0
	await(p.t, "work of "+p.sidecar.Name, func() error {
		metrics, err := harness.Metrics(p.t.Context(), p.sidecar.Admin)
		if err != nil {
			return err
		}
		done := 0.0
		for name, value := range metrics {
			if strings.HasPrefix(name, "logproxy_deliver_jobs_total") && strings.Contains(name, "done") {
				done += value
			}
		}
		if goal == 0 {
			goal = done + 3*concurrency
		}
		if done < goal {
			return fmt.Errorf("%v of %v jobs are done", done, goal)
		}
		return nil
	})
}
