package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// A follower runs for 20 ms in every 420, while clients of every protocol read. None of them sees an error. The proxy
// stops using the follower and says why, and uses it again after it has recovered. A second proxy has avoid_slow = false.
func TestAStarvedFollowerIsAvoided(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.Heartbeat = 3 * time.Second })
	unaware, err := w.AddProxy("consume { avoid_slow = false }")
	require.NoError(t, err)
	kafkaAddr := w.Addr(101, 9092)
	w.proxy.Args = append(w.proxy.Args, "-kafka", kafkaAddr)
	w.up()
	slow := w.follower()
	id := w.stats(slow).GetNodeId()
	readers := w.readInEveryProtocol(kafkaAddr)
	readers.repeat(w.readFirstRecord(unaware))
	readers.awaitProgress()

	stopStarving := w.inBackground(func(ctx context.Context) {
		assert.NoError(t, slow.Signal(syscall.SIGSTOP))
		harness.Sleep(ctx, 400*time.Millisecond)
		assert.NoError(t, slow.Signal(syscall.SIGCONT))
		harness.Sleep(ctx, 20*time.Millisecond)
	})
	ofSlow := func(metric string) string { return fmt.Sprintf(`logproxy_upstream_%s{upstream=%q}`, metric, id) }
	w.until("the proxy avoids the follower, and says why", func() error {
		status, err := exec.CommandContext(w.ctx, filepath.Join(bin, "logproxy"), "status", "-admin", w.proxy.Admin).CombinedOutput()
		if err != nil || !strings.Contains(string(status), slow.Name+" is slow: probes wait up to") {
			return errors.Join(err, errors.New(string(status)))
		}
		return errors.Join(
			w.hasMetric(w.proxy.Admin, fmt.Sprintf(`logproxy_upstream_avoided{reason="probes",upstream=%q}`, id), 1),
			w.hasMetric(w.proxy.Admin, ofSlow("in_flight"), 0), // streams and Kafka's fetches have left
		)
	})
	w.awaitProxyPage(w.proxy, "/", slow.Name+" is slow")
	readers.awaitProgress()
	require.Zero(t, w.gauge(unaware.Admin, "logproxy_upstream_avoidances_total"))
	require.Zero(t, w.gauge(unaware.Admin, "logproxy_forward_hedges_total"))

	stopStarving()
	w.until("the follower gets reads again", func() error { return w.hasMetric(w.proxy.Admin, ofSlow("healthy"), 1) })
	readers.awaitProgress()
}

// A follower whose syncs are slow responds to probes at once, but gets every record late.
func TestLongAFollowerWithASlowDiskIsAvoided(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.Heartbeat = 3 * time.Second })
	kafkaAddr := w.Addr(101, 9092)
	w.proxy.Args = append(w.proxy.Args, "-kafka", kafkaAddr)
	w.up()
	slow := w.follower()
	avoided := fmt.Sprintf(`logproxy_upstream_avoided{reason="lag",upstream=%q}`, w.stats(slow).GetNodeId())
	readers := w.readInEveryProtocol(kafkaAddr)
	t.Run("while the disk is slow", func(t *testing.T) {
		w := w.in(t)
		w.delaySyncs(slow, 300*time.Millisecond)
		w.until("the proxy avoids the follower", func() error { return w.hasMetric(w.proxy.Admin, avoided, 1) })
	})
	w.until("the follower returns", func() error { return w.hasMetric(w.proxy.Admin, avoided, 0) })
	readers.awaitProgress()
}

// inBackground repeats step until the returned function is called, or the test ends.
func (w *world) inBackground(step func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			step(ctx)
		}
	})
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

// steadyClients repeat their calls until the test ends, and fail it at any error.
type steadyClients struct {
	w     *world
	calls []*atomic.Int64
}

func (c *steadyClients) repeat(call func(context.Context) error) {
	count := new(atomic.Int64)
	c.calls = append(c.calls, count)
	c.w.inBackground(func(ctx context.Context) {
		if err := call(ctx); ctx.Err() == nil {
			assert.NoError(c.w.t, err)
		}
		count.Add(1)
		harness.Sleep(ctx, 20*time.Millisecond)
	})
}

// awaitProgress waits until each client has made five more calls.
func (c *steadyClients) awaitProgress() {
	for i, count := range c.calls {
		want := count.Load() + 5
		c.w.until(fmt.Sprint("client ", i, " goes on"), func() error {
			if got := count.Load(); got < want {
				return fmt.Errorf("%d of %d calls", got, want)
			}
			return nil
		})
	}
}

func (w *world) readFirstRecord(p *harness.Proxy) func(context.Context) error {
	client := logv1.NewLogClient(w.naiveTo(p))
	return func(ctx context.Context) error {
		_, err := client.Consume(ctx, &logv1.ConsumeRequest{})
		return err
	}
}

// readInEveryProtocol starts a writer, and readers over gRPC, HTTP and Kafka's protocol. Those that follow the log
// require every offset once and in order.
func (w *world) readInEveryProtocol(kafkaAddr string) *steadyClients {
	conn := w.naive()
	require.NoError(w.t, produceUnary(w.ctx, conn))
	c := &steadyClients{w: w}
	c.repeat(func(ctx context.Context) error { return produceUnary(ctx, conn) })
	c.repeat(w.readFirstRecord(w.proxy))
	c.repeat(func(ctx context.Context) error {
		page, err := testutil.Fetch(ctx, http.DefaultClient, "http://"+w.proxy.Addr+"/v1/topics/default/records?n=1")
		if err == nil && !strings.HasPrefix(page.Body, `{"offset":0,`) {
			return errors.New(page.Body)
		}
		return err
	})

	followed := new(atomic.Int64)
	c.calls = append(c.calls, followed)
	w.inBackground(func(ctx context.Context) {
		err := harness.Tail(ctx, conn, 0, func(*logv1.Record) bool { followed.Add(1); return true })
		assert.Error(w.t, ctx.Err(), "the stream has ended: %v", err)
	})

	consumer, err := kgo.NewClient(kgo.SeedBrokers(kafkaAddr), kgo.ConsumeTopics("default"))
	require.NoError(w.t, err)
	w.t.Cleanup(consumer.Close)
	var next int64
	c.repeat(func(ctx context.Context) error {
		fetches := consumer.PollFetches(ctx)
		for _, rec := range fetches.Records() {
			if rec.Offset != next {
				return fmt.Errorf("got offset %d, not %d", rec.Offset, next)
			}
			next++
		}
		return fetches.Err()
	})
	return c
}
