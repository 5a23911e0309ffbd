package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/test/harness"
)

// Topics, cursors and queues are in use while the nodes are upgraded and rolled back. Each version leads the other, and
// starts from a checkpoint of the other. Some clients move between an old and a current proxy. No client sees an error,
// and their history has no violation.
func TestUpgradeOlderWithTopicsInUse(t *testing.T) {
	t.Parallel()
	old := programsBeforePacks(t)
	for name, current := range map[string]int{"consumers use a current proxy": 0, "consumers use an old proxy": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Bin = old })
			_, err := w.AddProxy("")
			require.NoError(t, err)
			w.Proxy[current].Path = filepath.Join(bin, "logproxy")
			w.up()
			require.EqualValues(t, 2, w.stats(w.Nodes[0]).GetFormat())
			c := newWorkload(w, "orders", "audit")
			c.start()
			drain, tasks := c.startConsumers(), c.startTasks(w.Proxy[current], 2)
			c.more()
			for _, to := range []string{bin, old} {
				w.forceCheckpoint(w.Nodes[0], w.proxy)
				for _, n := range w.Nodes {
					w.restart(n, to)
					c.more()
					w.elect(w.Nodes[0])
				}
			}
			tasks.drain()
			drain()
			c.finish()
		})
	}
}

// more waits until the clients have appended 500 more records, or one has failed.
func (c *workload) more() {
	want := c.appended.Load() + 500
	c.w.until("the clients write", func() error {
		if !c.isStopped() && c.appended.Load() < want {
			return errors.New("not yet")
		}
		return nil
	})
}

// startBeforeTopics starts the nodes and w.proxy from a version without topics. It also starts and returns two
// proxies of this version. The one named bound has listener { topic = "orders" }.
func startBeforeTopics(t *testing.T) (w *world, current, bound *harness.Proxy) {
	old := programsBeforeTopics(t)
	w = prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Bin = old })
	for range 2 {
		p, err := w.AddProxy("")
		require.NoError(t, err)
		p.Path = filepath.Join(bin, "logproxy")
	}
	current, bound = w.Proxy[1], w.Proxy[2]
	text, err := os.ReadFile(bound.Config)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(bound.Config, []byte(strings.Replace(string(text), "listener {", "listener {\n  topic = \"orders\"", 1)), 0o600))
	w.up()
	return w, current, bound
}

// While any node is old, the cluster refuses every call that needs topics, whether it comes directly or through an
// old or a new proxy. None of these calls reaches the unnamed log, and a downgrade stays possible.
func TestUpgradeOlderRefusesTopicsWhileANodeIsOld(t *testing.T) {
	t.Parallel()
	w, current, bound := startBeforeTopics(t)
	tr := w.loadOf(current, "")
	old := w.Nodes[2]
	requireRefusals := func(leader *harness.Node) {
		w.until("clear refusals under "+leader.Name, func() error {
			w.elect(leader)
			answers := map[string]error{}
			for route, conn := range map[string]grpc.ClientConnInterface{"old proxy": w.naive(), "new proxy": w.naiveTo(current), "leader": w.dial("client", leader)} {
				for use, err := range useTopics(w.ctx, conn) {
					answers[use+", "+route] = err
				}
			}
			_, answers["listener, new proxy"] = produce(w.ctx, w.naiveTo(bound), "stray")
			for what, err := range answers {
				require.Error(t, err, what)
			}
			for what, err := range answers {
				onlyOld := leader == old && !strings.HasSuffix(what, "new proxy") // neither the proxy, if any, nor the leader supports topics
				if onlyOld && status.Code(err) == codes.Unimplemented || strings.Contains(err.Error(), old.Name) && strings.Contains(err.Error(), "upgrade") {
					continue
				}
				return fmt.Errorf("%s: %w", what, err) // retry: the leader may have changed, or the proxies do not know it yet
			}
			return nil
		})
		tr.more(100)
	}
	requireRefusals(old)
	w.restart(w.Nodes[0], bin)
	w.restart(w.Nodes[1], bin)
	requireRefusals(old)
	requireRefusals(w.Nodes[0])

	w.restart(old, bin)
	topics := logv1.NewTopicsClient(w.naiveTo(current))
	list, err := topics.ListTopics(w.ctx, &logv1.ListTopicsRequest{})
	require.NoError(t, err)
	require.Len(t, list.GetTopics(), 1)
	_, err = topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: "orders"})
	require.NoError(t, checkTopicNotFound("a read", err))
	for _, n := range w.Nodes {
		w.restart(n, programsBeforeTopics(t))
		tr.more(100)
	}
	tr.finish()
}

// useTopics makes each kind of call that needs topics, and returns the answers.
func useTopics(ctx context.Context, conn grpc.ClientConnInterface) map[string]error {
	topics, stray, answers := logv1.NewTopicsClient(conn), &logv1.Record{Value: []byte("stray")}, map[string]error{}
	_, answers["named"] = topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: "orders", Record: stray})
	_, answers["conditional"] = topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: "default", Record: stray, ExpectedOffset: new(uint64(0))})
	_, answers["batch"] = topics.ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{{Topic: "default", Records: []*logv1.Record{stray, stray}}}})
	_, answers["stream"] = harness.Produce(ctx, harness.InTopic(conn, "orders"), 1, func(sent int) bool { return sent < 2 })
	_, answers["create"] = topics.CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: "orders"})
	cursor := &logv1.TopicConsumeRequest{Topic: "default", Cursor: "billing"}
	_, answers["cursor"] = topics.Consume(ctx, cursor)
	stream, err := topics.ConsumeStream(ctx, cursor)
	if err == nil {
		_, err = stream.Recv()
	}
	answers["cursor stream"] = err
	_, answers["rewind"] = topics.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: "default", Cursor: "billing"})
	_, answers["receive"] = topics.Receive(ctx, &logv1.ReceiveRequest{Topic: "default", Queue: "mail"})
	_, answers["set queue"] = topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: "default", Queue: "mail", Create: true})
	return answers
}

// elect makes n the leader.
func (w *world) elect(n *harness.Node) {
	w.t.Helper()
	w.until(n.Name+" leads", func() error {
		leader := w.leader()
		if leader == n {
			return nil
		}
		_, err := nodev1.NewNodeClient(w.dial("admin", leader)).TransferLeadership(w.ctx, &nodev1.TransferLeadershipRequest{TargetId: w.stats(n).GetNodeId()})
		return errors.Join(fmt.Errorf("%s leads", leader.Name), err)
	})
}

// An old proxy keeps every guarantee for the unnamed log while the cluster begins to use topics, positions run ahead
// of offsets, and the leader dies. An old node cannot start on data with topics, and does not damage that data. An
// added node joins only once it is upgraded.
func TestUpgradeOlderProxyWorksAfterTopicsAreEnabled(t *testing.T) {
	t.Parallel()
	w, current, bound := startBeforeTopics(t)
	c := newWorkload(w)
	c.startNaive()
	c.more()
	for _, n := range w.Nodes {
		w.restart(n, bin)
	}
	// The first use of a cursor enables topics, even through the old proxy. The cursor begins at the first record
	// that the old nodes stored.
	w.until("the first cursor", func() error {
		resp, err := logv1.NewTopicsClient(w.naive()).Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: "default", Cursor: "billing"})
		if err == nil {
			require.NotEmpty(t, resp.GetRecord().GetValue())
			require.Zero(t, resp.GetRecord().GetOffset())
		}
		return err
	})
	named := w.loadOf(current, "audit", "payments")
	named.more(500)
	for i, conn := range []grpc.ClientConnInterface{w.naiveTo(bound), harness.InTopic(w.naive(), "orders")} {
		offset, err := produce(w.ctx, conn, "an order")
		require.NoError(t, err)
		require.EqualValues(t, i, offset)
	}
	c.more()

	leader := w.leader()
	w.forceCheckpoint(leader, current)
	require.NoError(t, leader.Kill())
	c.more()
	w.requireExitWith(leader, programsBeforeTopics(t))
	w.startWith(leader, bin)
	c.more()
	named.finish()
	c.finish()

	late, err := w.AddNode(0)
	require.NoError(t, err)
	late.Path = filepath.Join(programsBeforeTopics(t), "logd")
	w.boot(late)
	w.awaitNotReadyReason(late, "upgrade that node")
	w.restart(late, bin)
}
