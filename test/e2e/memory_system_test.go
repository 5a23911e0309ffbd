package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

const (
	burstProduces, burstReads = 3000, 4000
	burstRecords              = 200 // in the topic that the bursts read
)

// A proxy and a node run in containers with memory limits, and without a setting for memory. Each call of a burst
// succeeds or gets OVERLOADED, and all memory is released afterwards.
func TestSystemBurstsStayWithinAContainersMemory(t *testing.T) {
	suite.Join(t, "system")
	// Not parallel: it saturates the disk and the CPU.
	testutil.NeedDocker(t)
	w := prepareFor(t, nil, 10*time.Minute, func(o *harness.Options) { o.Nodes = 1 })
	node := w.Nodes[0]
	proxyPeak, nodePeak := w.confine(w.proxy.Process, "256m"), w.confine(node.Process, "512m")
	w.up()
	reserved := func(program, admin string) (sum float64) {
		values, err := harness.Metrics(w.ctx, admin)
		for _, use := range []string{"requests", "responses", "streams", "encoding", "copies"} {
			value, ok := values[fmt.Sprintf("%s_memory_reserved_bytes{use=%q}", program, use)]
			if err != nil || !ok {
				return -1
			}
			sum += value
		}
		return sum
	}
	values, err := harness.Metrics(w.ctx, w.proxy.Admin)
	require.NoError(t, err)
	require.EqualValues(t, 160<<20, values["logproxy_memory_budget_bytes"])

	value := make([]byte, 1_000_000)
	_, _ = new(rand.ChaCha8).Read(value)
	var proxied, direct []*grpc.ClientConn
	for range 8 {
		proxied, direct = append(proxied, w.naive()), append(direct, w.dial("client", node))
	}
	for range burstRecords {
		_, err := logv1.NewTopicsClient(proxied[0]).Produce(w.ctx, &logv1.TopicProduceRequest{Topic: "large", Record: &logv1.Record{Value: value}})
		require.NoError(t, err)
	}
	all := slices.Concat(grpcBursts(t, "proxy", proxied, value), httpBursts("http://"+w.proxy.Addr, value), grpcBursts(t, "node", direct, value))
	for _, b := range all {
		t.Run(b.name, func(t *testing.T) {
			served := b.run(w.ctx, t)
			w.in(t).until("all memory is released", func() error {
				if p, n := reserved("logproxy", w.proxy.Admin), reserved("logd", node.Admin); p != 0 || n != 0 {
					return fmt.Errorf("the proxy holds %v bytes, the node %v", p, n)
				}
				return nil
			})
			t.Logf("%d of %d calls served; peak so far: proxy %d MiB, node %d MiB", served, b.calls, proxyPeak(t), nodePeak(t))
		})
	}
}

// confine makes p run in a container with a memory limit. The returned function gives its peak resident memory in MiB.
func (w *world) confine(p *harness.Process, limit string) (peak func(*testing.T) int) {
	name := fmt.Sprintf("logd-test-%d-%s", os.Getpid(), p.Name)
	empty := exec.Command("docker", "import", "-", name)
	empty.Stdin = bytes.NewReader(make([]byte, 1024)) // an empty tar archive
	require.NoError(w.t, empty.Run())
	w.t.Cleanup(func() {
		_ = exec.Command("docker", "rm", "-f", name).Run() // it may not have started
		require.NoError(w.t, exec.Command("docker", "rmi", "-f", name).Run())
	})
	p.Path, p.Args = "docker", append([]string{
		"run", "--name", name, "--network", "host", "--memory", limit, "--memory-swap", limit, "--user", strconv.Itoa(os.Getuid()),
		"-v", bin + ":" + bin, "-v", w.Dir() + ":" + w.Dir(), name, p.Path,
	}, p.Args...)
	return func(t *testing.T) int {
		pid, err := exec.Command("docker", "inspect", "-f", "{{.State.Pid}}", name).Output()
		require.NoError(t, err)
		text, err := os.ReadFile(fmt.Sprintf("/proc/%s/status", bytes.TrimSpace(pid)))
		require.NoError(t, err, "%s was killed", p.Name)
		kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(text)[1]))
		require.NoError(t, err)
		return kib >> 10
	}
}

// callBurst is many calls that begin at once.
type callBurst struct {
	name  string
	calls int
	call  func(ctx context.Context, i int) error
}

// run returns how many calls succeeded.
func (b callBurst) run(ctx context.Context, t *testing.T) (served int) {
	errs := make([]error, b.calls)
	var calls sync.WaitGroup
	for i := range errs {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, waitTimeout)
			defer cancel()
			errs[i] = b.call(ctx, i)
		})
	}
	calls.Wait()
	for _, err := range errs {
		switch reason := apierr.ReasonOf(err); {
		case err == nil:
			served++
		case reason != apierr.ReasonNotRead: // a slow machine may not finish a read within hold_timeout
			require.Equal(t, apierr.ReasonOverloaded, reason, "%v", err)
		}
	}
	require.Positive(t, served)
	return served
}

// sharedRequest is a codec that sends the same bytes for every call, so that the test needs no gigabytes itself.
type sharedRequest []byte

func (sharedRequest) Name() string                  { return "proto" }
func (r sharedRequest) Marshal(any) ([]byte, error) { return r, nil }
func (sharedRequest) Unmarshal(data []byte, v any) error {
	return proto.Unmarshal(data, v.(proto.Message))
}

func grpcBursts(t *testing.T, target string, conns []*grpc.ClientConn, value []byte) []callBurst {
	encoded, err := proto.Marshal(&logv1.TopicProduceRequest{Topic: "burst", Record: &logv1.Record{Value: value}})
	require.NoError(t, err)
	client := func(i int) logv1.TopicsClient { return logv1.NewTopicsClient(conns[i%len(conns)]) }
	check := func(resp *logv1.ConsumeResponse, err error) error {
		if err == nil && !bytes.Equal(value, resp.GetRecord().GetValue()) {
			return errors.New("the value differs")
		}
		return err
	}
	return []callBurst{
		{target + " produces", burstProduces, func(ctx context.Context, i int) error {
			_, err := client(i).Produce(ctx, nil, grpc.ForceCodec(sharedRequest(encoded)))
			return err
		}},
		{target + " reads", burstReads, func(ctx context.Context, i int) error {
			return check(client(i).Consume(ctx, &logv1.TopicConsumeRequest{Topic: "large", Offset: uint64(i % burstRecords)}))
		}},
		{target + " long polls", burstReads, func(ctx context.Context, i int) error {
			return check(client(i).Consume(ctx, &logv1.TopicConsumeRequest{Topic: "large", Cursor: "c", WaitMs: 20_000}))
		}},
		{target + " streams", burstReads, func(ctx context.Context, i int) error {
			stream, err := client(i).ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "large", Offset: uint64(i % burstRecords)})
			if err != nil {
				return err
			}
			return check(stream.Recv())
		}},
	}
}

func httpBursts(base string, value []byte) []callBurst {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	// A proxy closes the oldest of too many connections that have sent nothing, so each request follows its dial closely.
	dials := make(chan struct{}, 64)
	do := func(ctx context.Context, method, path string, body []byte) error {
		dials <- struct{}{}
		sent := sync.OnceFunc(func() { <-dials })
		defer sent()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: sent})
		req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		n, err := io.Copy(io.Discard, resp.Body)
		switch {
		case resp.StatusCode == http.StatusTooManyRequests:
			return apierr.Overloaded{}
		case resp.StatusCode == http.StatusServiceUnavailable && body == nil:
			return apierr.NotRead{}
		case resp.StatusCode != http.StatusOK || int(n)+len(body) < len(value):
			return fmt.Errorf("%s with %d bytes: %w", resp.Status, n, err)
		}
		return err
	}
	return []callBurst{
		{"HTTP produces", burstProduces, func(ctx context.Context, _ int) error {
			return do(ctx, http.MethodPost, "/v1/topics/burst/records", value)
		}},
		{"HTTP reads", burstReads, func(ctx context.Context, i int) error {
			return do(ctx, http.MethodGet, fmt.Sprint("/v1/topics/large/records/", i%burstRecords), nil)
		}},
		{"HTTP lists", burstReads, func(ctx context.Context, i int) error {
			return do(ctx, http.MethodGet, fmt.Sprint("/v1/topics/large/records?n=1&from=", i%burstRecords), nil)
		}},
	}
}
