package k8s_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/e2e/interop"
)

// burstCalls is the number of concurrent calls. At 1 MB each, they exceed the sidecar's memory limit.
const burstCalls = 450

// The example's sidecar runs at its memory limit, beside production's three nodes. Java, Python and Node clients send it
// bursts of produces and reads, and the leader is killed among them.
func TestSystemTheSidecarHoldsThroughBurstsAndAFailover(t *testing.T) {
	suite.Join(t, "system")
	testutil.NeedDocker(t)
	const topic = "burst"
	k, nodes := startNodesWithRules(t, "p, tail, burst, produce\np, tail, burst, consume")
	app := k.assignAddresses(rendered(t, "sidecar"))[0]
	container := k.startInDocker(app)
	ctx := testutil.Context(t, 2*testTimeout)
	var clients []logv1.TopicsClient
	for _, language := range interop.Languages() {
		c := logv1.NewTopicsClient(interop.Dial(t, language, k.ips[app.name]+":8410"))
		_, err := c.GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: topic}) // waits for the program, so that the bursts coincide
		require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err), err)
		clients = append(clients, c)
	}

	var (
		offsets [burstCalls]uint64
		acked   atomic.Int64
	)
	value := func(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%09d\n", i), 100_000) }
	read := func(ctx context.Context, i int) error {
		got, err := clients[(i+1)%len(clients)].Consume(ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offsets[i]})
		if err == nil && !bytes.Equal(value(i), got.GetRecord().GetValue()) {
			return fmt.Errorf("offset %d does not have the acknowledged record", offsets[i])
		}
		return err
	}
	produce := func(ctx context.Context, i int) error {
		ack, err := clients[i%len(clients)].Produce(metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprint(i)),
			&logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: value(i)}})
		offsets[i] = ack.GetOffset()
		if err == nil && acked.Add(1) == burstCalls/5 {
			return k.killLeader(ctx, nodes)
		}
		return err
	}
	burst(ctx, t, produce, read)
	burst(ctx, t, read)

	end, err := clients[0].GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: topic})
	require.NoError(t, err)
	require.EqualValues(t, burstCalls, end.GetNext(), "no retry has appended a duplicate")
	require.Equal(t, "running, OOM-killed: false", stateOf(t, container))
}

// burst runs the steps in burstCalls goroutines at once. It retries a step after the errors for which
// docs/reference/errors.md advises that.
func burst(ctx context.Context, t *testing.T, steps ...func(ctx context.Context, i int) error) {
	retryable := []apierr.Reason{apierr.ReasonOverloaded, apierr.ReasonNotSent, apierr.ReasonNotRead, apierr.ReasonOutcomeUnknown}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var (
		calls   sync.WaitGroup
		retries atomic.Int64
	)
	began := time.Now()
	for i := range burstCalls {
		calls.Go(func() {
			backoff := wait.Backoff{Min: time.Second, Max: 8 * time.Second}
			for left := steps; len(left) > 0 && ctx.Err() == nil; {
				switch err := left[0](ctx, i); {
				case err == nil:
					left = left[1:]
				case slices.Contains(retryable, apierr.ReasonOf(err)):
					retries.Add(1)
					_ = wait.Sleep(ctx, backoff.Next()) // the loop checks ctx
				default:
					fail(fmt.Errorf("record %d: %w", i, err))
				}
			}
		})
	}
	calls.Wait()
	t.Logf("the burst took %v, with %d retries", time.Since(began).Round(time.Millisecond), retries.Load())
	require.NoError(t, context.Cause(ctx))
}

// startNodesWithRules starts production's nodes with more rules in their policy, and waits until they are ready.
func startNodesWithRules(t *testing.T, rules string) (k *kubelet, nodes []*process) {
	o := newOperatorShell(t)
	o.createSecrets(t)
	k = newKubelet(t, func(namespace string) secrets { return o.secrets(t, namespace) })
	policy := fileText(t, repo+"/deploy/k8s/components/acl/policy.csv")
	k.replacements = append(k.replacements, policy, policy+rules+"\n")
	for _, p := range k.assignAddresses(rendered(t, "overlays/production")) {
		if p.set != nil {
			nodes = append(nodes, k.start(p, p.agent(t)))
		}
	}
	require.Len(t, nodes, 3)
	for _, n := range nodes {
		k.waitProbe(n, n.c.ReadinessProbe)
	}
	return k, nodes
}

// killLeader waits until one of the nodes leads, and sends it SIGKILL.
func (k *kubelet) killLeader(ctx context.Context, nodes []*process) error {
	return wait.Poll(ctx, 50*time.Millisecond, func() (bool, error) {
		for _, n := range nodes {
			page, err := testutil.Fetch(ctx, testutil.OneShot(), "http://"+k.ips[n.p.name]+":8402/metrics")
			if err == nil && strings.Contains(page.Body, "\nlogd_replica_leader 1\n") {
				return true, n.cmd.Process.Kill()
			}
		}
		return false, nil
	})
}

// startInDocker runs a pod's sidecar with the manifest's command, variables, files, user and memory limit. Only addresses
// change, as in start. It waits for the startup probe, and returns the container's name.
func (k *kubelet) startInDocker(p pod) (name string) {
	t, ip, dir := k.t, k.ips[p.name], k.t.TempDir()
	c, name := p.agent(t), "logd-test-"+strings.ToLower(rand.Text())
	group := fmt.Sprint(*p.spec.SecurityContext.FSGroup)
	t.Setenv("CGO_ENABLED", "0") // the image has no libc
	require.NoError(t, gobuild.Programs(dir, "-buildvcs=false"))
	writeFiles(t, filepath.Join(dir, "volumes"), p.files(t, c, k.secrets(p.namespace)), bytes.Clone)
	testutil.ReplaceFile(t, filepath.Join(dir, "Dockerfile"), "FROM scratch\nCOPY logproxy /usr/local/bin/\nCOPY --chown=0:"+group+" volumes /\n")
	docker(t, "build", "--network=none", "--tag", name, dir)
	t.Cleanup(func() { docker(t, "rmi", name) })

	limit := c.Resources.Limits.Memory().Value()
	require.Positive(t, limit)
	require.Less(t, limit, int64(burstCalls*1e6))
	args := strings.Fields(fmt.Sprintf("create --name %s --network host --read-only --cap-drop ALL --user %d:%d --group-add %s --memory %d --memory-swap %[5]d",
		name, *c.SecurityContext.RunAsUser, *c.SecurityContext.RunAsGroup, group, limit))
	env := p.environ(t, c, ip)
	env["LOGPROXY_GOSSIP_ADDRESS"], env["LOGPROXY_LISTENER_ADDRESS"] = ip+":8411", ip+":8410"
	addresses := strings.NewReplacer(append([]string{"0.0.0.0:", ip + ":"}, k.replacements...)...)
	for _, variable := range environList(env) {
		args = append(args, "--env", addresses.Replace(variable))
	}
	docker(t, slices.Concat(args, []string{name}, c.Command, c.Args)...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the sidecar is %s. It wrote:\n%s", stateOf(t, name), docker(t, "logs", "--tail=40", name))
		}
		docker(t, "rm", "--force", name)
	})
	docker(t, "start", name)
	k.waitProbe(&process{p: p, c: c}, c.StartupProbe)
	return name
}

func stateOf(t *testing.T, container string) string {
	return docker(t, "inspect", "--type=container", "--format={{.State.Status}}, OOM-killed: {{.State.OOMKilled}}", container)
}

func docker(t *testing.T, args ...string) string {
	t.Helper()
	return strings.TrimSpace(testutil.CombinedOutput(t, exec.Command("docker", args...)))
}
