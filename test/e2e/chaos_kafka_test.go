package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history/kafka"
)

// shortHold is less than many failovers take, so that a proxy's clients get refusals and unknown outcomes.
const shortHold = `produce { hold_timeout = "2s" }`

// KF1 to KF6 hold for Kafka's producers and a cooperative group under the faults of TestChaos.
func TestChaosOverKafka(t *testing.T) {
	suite.Join(t, "e2e")
	chaosOverKafka(t, kgo.Balancers(kgo.CooperativeStickyBalancer()))
}

// A crashed member keeps its partitions for 45 seconds, so this test needs a long run.
func TestChaosOverKafkaWithTheConsumerProtocol(t *testing.T) {
	suite.Join(t, "chaos")
	chaosOverKafka(t, kgo.ServerSideBalancer())
}

func chaosOverKafka(t *testing.T, protocol kgo.Opt) {
	t.Parallel()
	w, injectFaults := planChaos(t, shortHold)
	address := func(proxy int) string { return w.Addr(101+proxy, 9092) }
	for i, p := range w.Proxy {
		p.Args = append(p.Args, "-kafka", address(i))
	}
	w.up()
	k := w.startKafkaLoad(protocol, func(ctx context.Context, proxy int) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address(proxy))
	})
	// A short run may draw neither of these faults.
	require.NoError(t, w.leader().Kill())
	require.NoError(t, w.proxy.Kill())
	w.up()
	injectFaults(new(workload))
	k.finish()
}

func (w *world) startKafkaLoad(protocol kgo.Opt, dial kafkaDialer) *kafkaLoad {
	require.NoError(w.t, w.askAny(w.ctx, "admin", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := logv1.NewTopicsClient(conn).CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: kafkaTopic, Partitions: kafkaPartitions})
		return ignoreReason(apierr.ReasonTopicExists, err)
	}))
	k := &kafkaLoad{w: w, dial: dial, protocol: protocol, recorder: kafka.NewRecorder(kafkaPartitions)}
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(w.ctx)
	producing, stopProducers := context.WithCancel(ctx)
	k.stopProducers = stopProducers
	k.stop = func() { cancel(); wg.Wait() }
	w.t.Cleanup(k.stop)
	for _, proxy := range []int{0, 1, eitherProxy} {
		wg.Go(func() { k.produce(producing, "idempotent producer", proxy) })
		wg.Go(func() {
			k.produce(producing, "plain producer", proxy, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5))
		})
		wg.Go(func() { k.consume(ctx, ctx, "member", proxy) })
		wg.Go(func() { k.probe(ctx, "reader", proxy, k.read) })
	}
	wg.Go(func() { k.visit(producing) }) // crashed visitors could otherwise hold a partition for good
	wg.Go(func() { k.probe(ctx, "zombie", eitherProxy, k.commitAsZombie) })
	k.more()
	return k
}

// more waits for further acknowledgements and commits.
func (k *kafkaLoad) more() {
	k.w.t.Helper()
	acked := k.acked.Load() + 100
	committed := k.committed.Load() + 5
	k.await("Kafka's clients make progress", func() error {
		if k.acked.Load() < acked || k.committed.Load() < committed {
			return fmt.Errorf("%d of %d records, and %d of %d commits", k.acked.Load(), acked, k.committed.Load(), committed)
		}
		return nil
	})
}

// await is like until, but lets a failed test go on to the check of its history, which may show the cause.
func (k *kafkaLoad) await(what string, ok func() error) {
	k.w.t.Helper()
	if !k.w.t.Failed() {
		assert.NoError(k.w.t, harness.Within(k.w.ctx, waitTimeout, what, ok))
	}
}

// finish lets the group catch up, and checks the history. It saves it when verifyHistory would.
func (k *kafkaLoad) finish() {
	t := k.w.t
	t.Helper()
	k.more()
	k.await("a zombie commits for a current member", func() error {
		if k.zombieCommits.Load() == 0 {
			return errors.New("no such commit has got a verdict")
		}
		return nil
	})
	k.stopProducers()
	var drained [kafkaPartitions]int64
	for i := range drained {
		drained[i] = int64(k.w.topicNextOffset("client", kafkaPartitionName(i)))
	}
	k.await("the group catches up", func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		for i, end := range drained {
			if k.processed[i] < end {
				return fmt.Errorf("it is at %v of %v", k.processed, drained)
			}
		}
		return nil
	})
	k.stop()
	h, err := k.recorder.Finish()
	require.NoError(t, err)
	for i := range h.Partitions {
		h.Partitions[i].Log = k.w.valuesOnAllNodes(kafkaPartitionName(i))
		h.Partitions[i].Drained = drained[i]
	}
	report := kafka.Check(h)
	t.Logf("records %v, %d joins, calls by code %v", drained, len(h.Joins), report.Calls)
	assert.NoError(t, report.Err())
	for _, api := range []string{"Produce", "Fetch", "ListOffsets", "Metadata", h.AssigningAPI(), "OffsetCommit", "OffsetFetch"} {
		assert.Positive(t, report.Calls[api][0], "the history has no successful %s", api)
	}
	if t.Failed() || os.Getenv("LOGD_HISTORY") != "" {
		f, err := os.CreateTemp(historyFolder(), t.Name()+"-*.json")
		require.NoError(t, err)
		require.NoError(t, errors.Join(json.NewEncoder(f).Encode(h), f.Close()))
		t.Logf("history saved in %s", f.Name())
	}
}

func kafkaPartitionName(i int) string { return fmt.Sprint(kafkaTopic, ":", i) }

// valuesOnAllNodes returns the values of a topic, and requires that each node has the same ones.
func (w *world) valuesOnAllNodes(topic string) []string {
	w.t.Helper()
	next := w.topicNextOffset("client", topic)
	require.Positive(w.t, next, topic)
	logs := make([][]string, len(w.Nodes))
	for i, n := range w.Nodes {
		require.NoError(w.t, harness.Tail(w.ctx, harness.InTopic(w.dial("client", n), topic), 0, func(rec *logv1.Record) bool {
			logs[i] = append(logs[i], string(rec.GetValue()))
			return rec.GetOffset()+1 < next
		}))
		require.Equal(w.t, logs[0], logs[i], "%s on %s", topic, n.Name)
	}
	return logs[0]
}
