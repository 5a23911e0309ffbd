package e2e_test

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// topicTail is a consume stream whose methods fail the test on an unexpected record or error.
type topicTail struct {
	t *testing.T
	grpc.ServerStreamingClient[logv1.ConsumeResponse]
}

func (w *world) tailOfTopic(c logv1.TopicsClient, topic string) topicTail {
	w.t.Helper()
	s, err := c.ConsumeStream(w.ctx, &logv1.TopicConsumeRequest{Topic: topic})
	require.NoError(w.t, err)
	return topicTail{w.t, s}
}

func (s topicTail) requireNext(value string) {
	s.t.Helper()
	resp, err := s.Recv()
	require.NoError(s.t, err)
	require.Equal(s.t, value, string(resp.GetRecord().GetValue()))
}

func (s topicTail) requireEnd(code codes.Code) {
	s.t.Helper()
	_, err := s.Recv()
	require.Equal(s.t, code, status.Code(err), "%v", err)
}

// writeToEach appends a record with value to each of the topics, in one batch.
func (w *world) writeToEach(c logv1.TopicsClient, value string, topics ...string) {
	w.t.Helper()
	_, err := c.ProduceBatch(w.ctx, batchToEach(value, topics))
	require.NoError(w.t, err)
}

func batchToEach(value string, topics []string) *logv1.ProduceBatchRequest {
	req := new(logv1.ProduceBatchRequest)
	for _, topic := range topics {
		req.Parts = append(req.Parts, &logv1.TopicRecords{Topic: topic, Records: []*logv1.Record{{Value: []byte(value)}}})
	}
	return req
}

// Clients read topics through a proxy whose principal has no permission on the topic "default". The proxy's listener
// directs calls of the service Log to the topic "orders".
func TestProxyReadsTopics(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	policyFor := func(topics ...string) string {
		policy := basePolicy
		for _, topic := range topics {
			policy += fmt.Sprintf("p, proxy1, %[1]s, produce\np, proxy1, %[1]s, consume\n", topic)
		}
		return policy
	}
	w := prepareACLCluster(t, policyFor("orders", "audit", "drafts", "late"))
	listener := filepath.Join(t.TempDir(), "listener.hcl")
	require.NoError(t, os.WriteFile(listener, []byte(`listener { topic = "orders" }`), 0o600))
	w.proxy.Args = append(w.proxy.Args, "-config", listener)
	w.up()
	log, topics := logv1.NewLogClient(w.naive()), logv1.NewTopicsClient(w.naive())

	_, err := log.Consume(w.ctx, &logv1.ConsumeRequest{})
	require.ErrorContains(t, err, "offset 0 outside [0, 0)")
	s, err := log.ConsumeStream(w.ctx, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	orders := topicTail{t, s}
	w.writeToEach(topics, "first", "audit", "drafts", "orders")
	audit, drafts, staying := w.tailOfTopic(topics, "audit"), w.tailOfTopic(topics, "drafts"), w.tailOfTopic(topics, "orders")
	got, err := topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: "audit"})
	require.NoError(t, err)
	require.Equal(t, "first", string(got.GetRecord().GetValue()))
	for _, s := range []topicTail{orders, audit, drafts, staying} {
		s.requireNext("first")
	}

	_, err = topics.DeleteTopic(w.ctx, &logv1.DeleteTopicRequest{Topic: "drafts"})
	require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	w.until("the topic is deleted", func() error {
		_, err := logv1.NewTopicsClient(w.dial("admin", w.leader())).DeleteTopic(w.ctx, &logv1.DeleteTopicRequest{Topic: "drafts"})
		if apierr.ReasonOf(err) == apierr.ReasonTopicNotFound {
			return nil
		}
		return err
	})
	drafts.requireEnd(codes.NotFound)
	w.writePolicy(policyFor("orders", "late"))
	audit.requireEnd(codes.PermissionDenied)

	require.NoError(t, w.leader().Kill())
	_, err = topics.CreateTopic(w.ctx, &logv1.CreateTopicRequest{Topic: "late"})
	require.NoError(t, err)
	put, err := log.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("second")}})
	require.NoError(t, err)
	require.EqualValues(t, 1, put.GetOffset())
	orders.requireNext("second")
	staying.requireNext("second")

	for path, want := range map[string]string{
		"/api/status": `"position":4,"next_offset":null`,
		"/":           ">late<",
		"/metrics":    `logproxy_requests_total{code="OK",method="CreateTopic"`,
	} {
		w.until(path+" has "+want, func() error {
			body, err := harness.Get(w.ctx, "http://"+w.proxy.Admin+path)
			if err == nil && !strings.Contains(strings.Join(strings.Fields(body), ""), want) {
				return fmt.Errorf("the body is %.3000s", body)
			}
			return err
		})
	}
	w.requirePageTail("second", func() { w.writeToEach(topics, "third", "orders") }, "third")
	staying.requireNext("third")

	require.NoError(t, w.proxy.Stop(w.ctx))
	_, err = staying.Recv()
	require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(err), "%v", err)
}

// requirePageTail follows the newest records on the proxy's admin page. It waits for a record with the value `before`,
// calls write, and waits for a record with the value `after`.
func (w *world) requirePageTail(before string, write func(), after string) {
	w.t.Helper()
	resp, err := testutil.Open(w.ctx, http.DefaultClient, "http://"+w.proxy.Admin+"/api/tail")
	require.NoError(w.t, err)
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); !strings.Contains(lines.Text(), `"`+after+`"`); {
		require.True(w.t, lines.Scan(), "the stream has ended: %v", lines.Err())
		if strings.Contains(lines.Text(), `"`+before+`"`) {
			write()
		}
	}
}

// TestLongIdleTailsOfManyTopics logs the resources that idle tails of 10,000 topics use.
func TestLongIdleTailsOfManyTopics(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const count, batchSize, idle = 10_000, 50, 5 * time.Second
	w := prepare(t, nil, withLongHeartbeat, func(o *harness.Options) {
		o.NodeConfig, o.ProxyConfig = "topics { max = 11000 }", "limits { max_calls = 11000 }"
	})
	w.up()
	admin := logv1.NewTopicsClient(w.dial("admin", w.leader()))
	var names []string
	var tails []topicTail
	var proxied logv1.TopicsClient
	for i := range count {
		names = append(names, fmt.Sprint("t", i))
	}
	value := strings.Repeat("v", 4096)
	for chunk := range slices.Chunk(names, batchSize) {
		if len(tails)%500 == 0 {
			proxied = logv1.NewTopicsClient(w.naive())
		}
		w.until("the topics are created", func() error { // as an administrator, whose share of topics is not limited
			_, err := admin.ProduceBatch(metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", chunk[0]), batchToEach(value, chunk))
			if err != nil {
				admin = logv1.NewTopicsClient(w.dial("admin", w.leader()))
			}
			return err
		})
		for _, name := range chunk {
			tails = append(tails, w.tailOfTopic(proxied, name))
		}
		for _, s := range tails[len(tails)-batchSize:] {
			s.requireNext(value)
		}
	}
	w.until("the idle tails release their buffers", func() error {
		return w.hasMetric(w.proxy.Admin, "logproxy_forward_tail_ring_bytes", 0)
	})
	before, err := w.proxy.CPU()
	require.NoError(t, err)
	w.pause(idle)
	after, err := w.proxy.CPU()
	require.NoError(t, err)
	memory, err := w.proxy.OwnMemory()
	require.NoError(t, err)
	t.Logf("the proxy takes %.1f %% of a CPU and %d MiB, with %.0f goroutines", 100*(after-before).Seconds()/idle.Seconds(), memory>>20, w.gauge(w.proxy.Admin, "go_goroutines"))

	require.NoError(t, w.follower().Kill())
	for chunk := range slices.Chunk(names, batchSize) {
		w.writeToEach(proxied, "again", chunk...)
	}
	for _, s := range tails {
		s.requireNext("again")
	}
}
