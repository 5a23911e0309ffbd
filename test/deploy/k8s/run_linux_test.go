package k8s_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/logd-io/logd/internal/base/wait"
)

// testTimeout is how long anything may take before a test gives up.
const testTimeout = 2 * time.Minute

// A kubelet runs the containers of pods as processes of this machine, with the files of their volumes, their
// environment and their command line. Each pod has its own loopback address, so the ports are those in the
// manifests. The kubelet changes only what a container's isolation would provide. Mounts become folders below
// root, and pod names become addresses. "All addresses" and the loopback that a pod's containers share become
// the pod's address.
type kubelet struct {
	t            *testing.T
	net          [2]byte
	ips          map[string]string // by pod
	hosts        map[string]string // addresses by full DNS name
	secrets      func(namespace string) secrets
	claims       string   // a folder with each pod's persistent volume
	replacements []string // pairs of old and new text for strings.NewReplacer
}

func newKubelet(t *testing.T, secrets func(string) secrets) *kubelet {
	k := &kubelet{t: t, ips: map[string]string{}, hosts: map[string]string{}, secrets: secrets, claims: t.TempDir()}
	_, err := rand.Read(k.net[:])
	require.NoError(t, err)
	k.net[0] = k.net[0]%254 + 1
	return k
}

// assignAddresses gives pods their addresses. Containers started later can use the names of a StatefulSet's pods.
func (k *kubelet) assignAddresses(r rendering) []pod {
	all := pods(r)
	shortNames, fullNames := podDNSNames(k.t, r)
	for _, p := range all {
		k.ips[p.name] = net.IPv4(127, k.net[0], k.net[1], byte(len(k.ips)+1)).String()
	}
	for name, pod := range fullNames {
		k.hosts[name] = k.ips[pod]
	}
	for _, known := range []map[string]string{fullNames, shortNames} { // replace the longer names first
		for name, pod := range known {
			for _, port := range []string{":8400", ":8401"} {
				k.replacements = append(k.replacements, name+port, k.ips[pod]+port)
			}
		}
	}
	return all
}

// A process is a running container.
type process struct {
	p      pod
	c      corev1.Container
	cmd    *exec.Cmd
	log    string
	done   chan struct{} // closed when it has ended
	status error         // the result of Wait; read it only after done
}

// start starts a container of a pod.
func (k *kubelet) start(p pod, c corev1.Container) *process {
	t, ip := k.t, k.ips[p.name]
	t.Helper()
	root := filepath.Join(t.TempDir(), p.name, c.Name)
	require.NoError(t, os.MkdirAll(root, 0o755))
	pairs := slices.Clone(k.replacements)
	pairs = append(pairs, "0.0.0.0:", ip+":")
	for _, m := range c.VolumeMounts {
		dir := root + m.MountPath
		if m.Name == "data" {
			dir = filepath.Join(k.claims, p.name)
		}
		pairs = append(pairs, m.MountPath, dir)
		require.NoError(t, os.MkdirAll(dir, 0o755))
	}
	change := strings.NewReplacer(pairs...)
	writeFiles(t, root, p.files(t, c, k.secrets(p.namespace)), func(b []byte) []byte { return []byte(change.Replace(string(b))) })
	env := p.environ(t, c, ip)
	argv := slices.Concat(c.Command, c.Args)
	for i := range argv {
		argv[i] = change.Replace(argv[i])
	}
	for name, value := range env {
		if ip, ok := k.hosts[value]; ok {
			value = ip
		}
		env[name] = change.Replace(value)
	}
	switch {
	case p.set != nil:
		env["LOGD_BIND_ADDR"] = ip // in place of 0.0.0.0
	case argv[1] == "agent":
		env["LOGPROXY_GOSSIP_ADDRESS"] = ip + ":8411" // likewise
		env["LOGPROXY_LISTENER_ADDRESS"] = ip + ":8410"
	default:
		env["LOGD_ADDR"] = ip + ":8410" // in place of the pod's loopback address
	}
	r := &process{p: p, c: c, done: make(chan struct{}), log: filepath.Join(root, "out")}
	out, err := os.Create(r.log)
	require.NoError(t, err)
	defer out.Close()
	r.cmd = exec.Command(programs.Path(argv[0]), argv[1:]...)
	r.cmd.Env, r.cmd.Stdout, r.cmd.Stderr = environList(env), out, out
	r.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, r.cmd.Start())
	go func() { // ends when the process exits; the cleanup waits for that
		r.status = r.cmd.Wait()
		close(r.done)
	}()
	t.Cleanup(func() {
		_ = r.cmd.Process.Kill() // it has ended already when all went well
		<-r.done
		if t.Failed() {
			t.Logf("%s of %s wrote:\n%s", c.Name, p.name, r.output(t))
		}
	})
	return r
}

func (r *process) output(t *testing.T) string {
	t.Helper()
	return fileText(t, r.log)
}

// probe runs a probe as the kubelet does, and reports whether it succeeds.
func (k *kubelet) probe(r *process, probe *corev1.Probe) (ok bool, response string) {
	url := fmt.Sprintf("http://%s:%d%s", k.ips[r.p.name], portOf(k.t, r.c, probe), probe.HTTPGet.Path)
	client := http.Client{Timeout: time.Second * time.Duration(max(1, probe.TimeoutSeconds)), Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		return false, err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(k.t, err)
	return resp.StatusCode >= 200 && resp.StatusCode < 400, string(body)
}

// waitProbe waits for a probe to succeed.
func (k *kubelet) waitProbe(r *process, probe *corev1.Probe) {
	k.t.Helper()
	require.NotNil(k.t, probe)
	eventually(k.t, func() bool {
		select {
		case <-r.done:
			require.Fail(k.t, "the container has exited", r.output(k.t))
		default:
		}
		ok, _ := k.probe(r, probe)
		return ok
	}, "%s of %s: %s", r.c.Name, r.p.name, probe.HTTPGet.Path)
}

// eventually waits until ok returns true. ok runs in the test's goroutine, so it may fail the test.
func eventually(t *testing.T, ok func() bool, what string, args ...any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	require.NoErrorf(t, wait.Poll(ctx, 50*time.Millisecond, func() (bool, error) { return ok(), nil }), what, args...)
}

// stop ends a pod as the kubelet does. The process must exit cleanly within the pod's grace period.
func (r *process) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, r.cmd.Process.Signal(syscall.SIGTERM))
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(*r.p.spec.TerminationGracePeriodSeconds)*time.Second)
	defer cancel()
	select {
	case <-r.done:
		require.NoError(t, r.status, r.output(t))
	case <-ctx.Done():
		require.Fail(t, "the container has not exited within its grace period", r.p.name)
	}
}

// waitExit waits for a container that exits by itself.
func (r *process) waitExit(t *testing.T) {
	t.Helper()
	select {
	case <-r.done:
		require.NoError(t, r.status, r.output(t))
	case <-time.After(testTimeout):
		require.Fail(t, "the container did not exit", r.output(t))
	}
}

// TestThePodsRun follows docs/ops/kubernetes.md, with the programs in place of the containers. It makes Secrets
// with the page's commands, and runs production's pods and gateway, a pod with a sidecar, and a Job. It checks
// the probes throughout.
func TestThePodsRun(t *testing.T) {
	o := newOperatorShell(t)
	o.createSecrets(t)
	k := newKubelet(t, func(namespace string) secrets { return o.secrets(t, namespace) })

	var nodes []*process
	var gateway *process
	all := k.assignAddresses(rendered(t, "overlays/production"))
	first := all[0]
	require.NotNil(t, first.set)
	// One node alone has no quorum: it is alive, and not ready.
	nodes = append(nodes, k.start(first, first.agent(t)))
	k.waitProbe(nodes[0], nodes[0].c.StartupProbe)
	k.waitProbe(nodes[0], nodes[0].c.LivenessProbe)
	ok, response := k.probe(nodes[0], nodes[0].c.ReadinessProbe)
	require.False(t, ok, response)
	require.Contains(t, response, "cluster", "the probe gets the node's reason, not a connection error")
	for _, p := range all[1:] {
		if p.set != nil {
			nodes = append(nodes, k.start(p, p.agent(t)))
		}
	}
	require.Len(t, nodes, 3)
	for _, n := range nodes {
		k.waitProbe(n, n.c.StartupProbe)
		k.waitProbe(n, n.c.ReadinessProbe)
	}
	for _, p := range all {
		if p.set == nil {
			gateway = k.start(p, p.agent(t))
			k.waitProbe(gateway, gateway.c.StartupProbe)
			k.waitProbe(gateway, gateway.c.ReadinessProbe)
		}
	}

	produce := func(lines string) {
		t.Helper()
		cmd := exec.Command(programs.Path("logd"), "produce", "-address", k.ips[gateway.p.name]+":8410",
			"-ca-cert", filepath.Join(o.dir, "cluster/ca/ca.pem"), "-cert", filepath.Join(o.dir, "alice.pem"), "-key", filepath.Join(o.dir, "alice-key.pem"))
		cmd.Stdin = strings.NewReader(lines)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	produce("one\ntwo\n")

	// The sidecar starts first. The application's container starts when the sidecar's startup probe succeeds.
	tail := k.assignAddresses(rendered(t, "sidecar"))[0]
	sidecar := k.start(tail, tail.agent(t))
	k.waitProbe(sidecar, sidecar.c.StartupProbe)
	k.waitProbe(sidecar, sidecar.c.LivenessProbe)
	program := k.start(tail, tail.spec.Containers[0])
	n := 0
	eventually(t, func() bool { // the application sees only records that are produced after it has connected
		produce(fmt.Sprintf("more %d\n", n))
		n++
		return strings.Contains(program.output(t), "more ")
	}, "the application prints a produced record")
	program.stop(t)
	sidecar.stop(t)

	// A pod that names another application's principal gets no records, and is not ready.
	renamed := tail.agent(t)
	renamed.Env = append(renamed.Env, corev1.EnvVar{Name: "LOGPROXY_PRINCIPAL", Value: "alice"})
	sidecar = k.start(tail, renamed)
	eventually(t, func() bool {
		ready, response := k.probe(sidecar, renamed.StartupProbe)
		return !ready && strings.Contains(response, "impersonate")
	}, "the sidecar names the permission that it lacks")
	out, err := exec.Command(programs.Path("logd"), "consume", "-address", k.ips[tail.name]+":8410", "-from", "earliest").CombinedOutput()
	require.Error(t, err, "%s", out)
	sidecar.stop(t)

	job := k.assignAddresses(rendered(t, "job"))[0]
	sidecar = k.start(job, job.agent(t))
	k.waitProbe(sidecar, sidecar.c.StartupProbe)
	program = k.start(job, job.spec.Containers[0])
	program.waitExit(t)
	lines := strings.Split(strings.TrimSpace(program.output(t)), "\n")
	require.Len(t, lines, 2+n, "the job prints the whole log")
	require.Contains(t, lines[1], `"offset":1`)
	sidecar.stop(t)

	// A node whose peers have all stopped still passes its liveness probe, so the kubelet does not restart it.
	gateway.stop(t)
	nodes[2].stop(t)
	nodes[1].stop(t)
	eventually(t, func() bool {
		alive, response := k.probe(nodes[0], nodes[0].c.LivenessProbe)
		require.True(t, alive, response)
		return strings.Contains(nodes[0].output(t), "pre-vote campaign failed") // it has noticed that it is alone
	}, "the remaining node tries to start an election")
	nodes[0].stop(t)
}
