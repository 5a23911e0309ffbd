package k8s_test

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	psa "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/logd-io/logd/config"
)

// eachPod runs a test for every pod of every rendering.
func eachPod(t *testing.T, f func(t *testing.T, p pod)) {
	t.Helper()
	n := 0
	for _, r := range renderings(t) {
		for _, p := range pods(r) {
			n++
			t.Run(r.name+"/"+p.name, func(t *testing.T) { f(t, p) })
		}
	}
	require.Greater(t, n, 20)
}

// Our namespaces enforce the restricted standard, so a pod that breaks it would be refused.
func TestPodsAreWithinTheRestrictedStandard(t *testing.T) {
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	require.NoError(t, err)
	restricted := psa.LevelVersion{Level: psa.LevelRestricted, Version: psa.LatestVersion()}
	allowed := func(p pod) policy.AggregateCheckResult {
		return policy.AggregateCheckResults(evaluator.EvaluatePod(restricted, &p.meta, &p.spec))
	}
	eachPod(t, func(t *testing.T, p pod) {
		verdict := allowed(p)
		require.True(t, verdict.Allowed, verdict.ForbiddenDetail())
		for _, c := range p.containers() {
			require.True(t, *c.SecurityContext.ReadOnlyRootFilesystem, c.Name)
		}
		require.False(t, *p.spec.AutomountServiceAccountToken)
		require.False(t, *p.spec.EnableServiceLinks, "service links such as LOGD_PORT would be mistaken for settings")

		// The evaluator refuses a pod that breaks the standard.
		p.spec.Containers[0].SecurityContext.Capabilities = nil
		require.False(t, allowed(p).Allowed)
	})
	test := objectNamed[*corev1.Pod](t, rendered(t, "helm, default"), "logd-test")
	require.True(t, allowed(pod{meta: test.ObjectMeta, spec: test.Spec}).Allowed)
}

// Deleting a Namespace deletes its claims and Secrets.
func TestUninstallingKeepsTheNamespace(t *testing.T) {
	for _, r := range renderings(t) {
		require.Empty(t, objectsOf[*corev1.Namespace](r), r.name)
	}
}

func TestNodesGossipTheAddressOfTheirPod(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		if node := p.load(t, p.agent(t)).node; node != nil {
			require.NotNil(t, net.ParseIP(node.GossipAdvertiseAddr))
		}
	})
}

func TestHelmTestMayReachTheNodes(t *testing.T) {
	r := rendered(t, "helm, default")
	object := objectNamed[*corev1.Pod](t, r, "logd-test")
	test := pod{in: r, namespace: object.Namespace, meta: object.ObjectMeta, spec: object.Spec}
	require.True(t, isAllowed(t, r, test.side(), pods(r)[0].side(), 8400, corev1.ProtocolTCP))
	for _, c := range test.containers() {
		_, _, err := programs.Check(c.Command)
		require.NoError(t, err)
	}
}

func TestTheProgramsAcceptTheCommandLines(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		for _, c := range p.containers() {
			_, rest, err := programs.Check(slices.Concat(c.Command, c.Args))
			require.NoError(t, err)
			require.Empty(t, rest)
		}
	})
}

func TestPortsMatchTheConfiguration(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		c := p.agent(t)
		var declared []string
		for _, port := range c.Ports {
			protocol := cmp.Or(port.Protocol, corev1.ProtocolTCP)
			declared = append(declared, fmt.Sprintf("%d/%s", port.ContainerPort, protocol))
			require.LessOrEqual(t, len(port.Name), 15, port.Name)
		}
		slices.Sort(declared)
		require.Equal(t, p.load(t, c).ports(t), declared)
	})
}

// portOf returns the number of a probe's port.
func portOf(t *testing.T, c corev1.Container, probe *corev1.Probe) int {
	t.Helper()
	if n := probe.HTTPGet.Port.IntValue(); n != 0 {
		return n
	}
	i := slices.IndexFunc(c.Ports, func(p corev1.ContainerPort) bool { return p.Name == probe.HTTPGet.Port.StrVal })
	require.GreaterOrEqual(t, i, 0, "no port %s", probe.HTTPGet.Port.StrVal)
	return int(c.Ports[i].ContainerPort)
}

func probes(c corev1.Container) map[string]*corev1.Probe {
	all := map[string]*corev1.Probe{"startup": c.StartupProbe, "liveness": c.LivenessProbe, "readiness": c.ReadinessProbe}
	for name, p := range all {
		if p == nil {
			delete(all, name)
		}
	}
	return all
}

// Probes go to the admin server's port. TestThePodsRun checks the answers at their paths.
func TestProbesAskTheAdminServer(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		c := p.agent(t)
		host, port, err := net.SplitHostPort(p.load(t, c).admin())
		require.NoError(t, err)
		require.False(t, net.ParseIP(host).IsLoopback(), "the kubelet probes from outside the pod")
		require.Contains(t, probes(c), "startup")
		require.Contains(t, probes(c), "liveness")
		for name, probe := range probes(c) {
			require.NotNil(t, probe.HTTPGet, name)
			require.Equal(t, port, strconv.Itoa(portOf(t, c, probe)), name)
			require.Empty(t, probe.HTTPGet.Scheme, name)
		}
		require.Equal(t, "/healthz", c.LivenessProbe.HTTPGet.Path, "liveness never depends on a quorum")
		sidecar := len(p.spec.InitContainers) > 0
		if sidecar {
			require.Equal(t, "/readyz", c.StartupProbe.HTTPGet.Path, "the program starts when the log can be used")
			return
		}
		require.Equal(t, "/healthz", c.StartupProbe.HTTPGet.Path, "a node that waits for others is not restarted")
		ready := "/readyz"
		if c.Name == "logd" {
			ready += "?voter"
		}
		require.Equal(t, ready, c.ReadinessProbe.HTTPGet.Path)
	})
}

func TestTheGracePeriodCoversTheDrain(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		drain := p.load(t, p.agent(t)).drainSeconds()
		grace := float64(*p.spec.TerminationGracePeriodSeconds)
		require.GreaterOrEqual(t, grace, drain+10)
		if p.meta.Labels["app.kubernetes.io/component"] == "gateway" {
			// A Service still routes connections for a moment after the pod was told to stop.
			require.GreaterOrEqual(t, p.load(t, p.agent(t)).proxy.DrainDelay, 5*time.Second)
		}
		if len(p.spec.InitContainers) > 0 { // the application stops before its sidecar, within the same grace period
			require.GreaterOrEqual(t, grace, drain+30)
		}
		for _, c := range p.containers() {
			require.Nil(t, c.Lifecycle, "%s: SIGTERM is enough", c.Name)
		}
	})
}

func TestMemoryLimitsAreInOrder(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		for _, c := range p.containers() {
			require.Contains(t, c.Resources.Requests, corev1.ResourceCPU, c.Name)
			require.Contains(t, c.Resources.Requests, corev1.ResourceMemory, c.Name)
			require.Contains(t, c.Resources.Limits, corev1.ResourceMemory, c.Name)
		}
		c := p.agent(t)
		limit := c.Resources.Limits.Memory().Value()
		require.NotContains(t, p.environ(t, c, "10.0.0.7"), "GOMEMLIMIT", "the container's limit is the only one")
		s := p.load(t, c)
		if s.proxy != nil {
			require.Equal(t, config.DefaultProxy().Limits.Memory, s.proxy.Limits.Memory)
			return
		}
		require.Less(t, int64(s.node.Log.CacheSize+s.node.Log.MaxInFlight), limit/2)
	})
}

// The files that an agent's configuration names are mounted, and the data that it writes outlives it.
func TestFilesAreMounted(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		c := p.agent(t)
		s := p.load(t, c)
		require.NotEmpty(t, s.paths())
		for _, path := range s.paths() {
			_, ok := volumeOf(c, path)
			require.True(t, ok, path)
		}
		if s.node == nil {
			_, ok := volumeOf(c, s.proxy.DataDir)
			require.True(t, ok, "a restarted proxy must remember its cluster")
			return
		}
		volume, ok := volumeOf(c, s.node.DataDir)
		require.True(t, ok, s.node.DataDir)
		require.Len(t, p.set.Spec.VolumeClaimTemplates, 1)
		require.Equal(t, p.set.Spec.VolumeClaimTemplates[0].Name, volume)
	})
}

func TestRetentionFitsTheVolume(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		if p.set == nil {
			t.Skip("no node")
		}
		node := p.load(t, p.agent(t)).node
		size := cmp.Or(node.Bucket.LocalSize, node.Retain.Size)
		volume := p.set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().Value()
		require.Less(t, int64(size), volume*8/10, "the volume needs room for segments and checkpoints that cannot be deleted yet")
	})
}

// An application in a pod finds its sidecar at the default address, as it would on any machine.
func TestSidecarsStartBeforeAndStopAfterThePrograms(t *testing.T) {
	n := 0
	eachPod(t, func(t *testing.T, p pod) {
		if len(p.spec.InitContainers) == 0 {
			t.Skip("no sidecar")
		}
		n++
		require.Len(t, p.spec.InitContainers, 1)
		c := p.spec.InitContainers[0]
		require.Equal(t, p.agent(t).Name, c.Name)
		require.NotNil(t, c.RestartPolicy)
		require.Equal(t, corev1.ContainerRestartPolicyAlways, *c.RestartPolicy)
		listener := config.DefaultProxy().Listener
		listener.RequireHeader = "Logd-Client"
		require.Equal(t, listener, p.load(t, c).proxy.Listener)
		for _, app := range p.spec.Containers {
			flags, _, err := programs.Check(app.Command)
			require.NoError(t, err)
			require.NotContains(t, flags, "address")
			require.Empty(t, app.Env)
			require.Empty(t, app.VolumeMounts, "the application needs no certificate")
		}
	})
	require.Equal(t, 3, n)
}

// Nodes are updated one at a time, each ready before the next. At first they all start at once.
func TestNodesAreUpdatedOneAtATime(t *testing.T) {
	n := 0
	for _, r := range renderings(t) {
		for _, s := range objectsOf[*appsv1.StatefulSet](r) {
			n++
			require.Equal(t, appsv1.ParallelPodManagement, s.Spec.PodManagementPolicy, r.name)
			require.Equal(t, appsv1.RollingUpdateStatefulSetStrategyType, s.Spec.UpdateStrategy.Type, r.name)
			require.Nil(t, s.Spec.UpdateStrategy.RollingUpdate, r.name)
			keep := s.Spec.PersistentVolumeClaimRetentionPolicy
			require.Equal(t, appsv1.RetainPersistentVolumeClaimRetentionPolicyType, keep.WhenDeleted, r.name)
			require.Equal(t, appsv1.RetainPersistentVolumeClaimRetentionPolicyType, keep.WhenScaled, r.name)
			expect := pods(r)[0].load(t, pods(r)[0].agent(t)).node.BootstrapExpect
			require.EqualValues(t, expect, *s.Spec.Replicas, r.name)
		}
		for _, d := range objectsOf[*appsv1.Deployment](r) {
			if update := d.Spec.Strategy.RollingUpdate; update != nil {
				require.Zero(t, update.MaxUnavailable.IntValue(), r.name)
			}
		}
	}
	require.Greater(t, n, 5)
}

// All containers of a rendering use the same image.
func TestOneImage(t *testing.T) {
	for _, r := range renderings(t) {
		images := map[string]bool{}
		for _, p := range pods(r) {
			for _, c := range p.containers() {
				images[c.Image] = true
			}
		}
		require.Len(t, images, 1, r.name)
	}
}

func TestAgentsKnowTheirZone(t *testing.T) {
	eachPod(t, func(t *testing.T, p pod) {
		if s := p.load(t, p.agent(t)); s.node != nil {
			require.Equal(t, zone, s.node.Zone)
		} else {
			require.Equal(t, zone, s.proxy.Zone)
		}
	})
}
