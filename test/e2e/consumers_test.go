package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

const (
	consumerName = "billing"
	shortLease   = 200 * time.Millisecond
	jobKeys      = 4 // the number of keys that fill uses in turn
)

// consumerWorld is a cluster with two proxies, and a client of the first proxy. No test kills that proxy.
type consumerWorld struct {
	*world
	topics logv1.TopicsClient
}

func startConsumerWorld(t *testing.T) consumerWorld {
	w := prepareFor(t, nil, 8*time.Minute, withAppPrincipal)
	_, err := w.AddProxy("")
	require.NoError(t, err)
	w.up()
	return consumerWorld{w, logv1.NewTopicsClient(w.naive())}
}

// run runs a subtest with all processes up.
func (o consumerWorld) run(name string, test func(consumerWorld)) {
	o.t.Run(name, func(t *testing.T) {
		w := o.in(t)
		w.up()
		test(consumerWorld{w, o.topics})
	})
}

// fill appends the records [from, next) to a topic. The value of each is its offset.
func (o consumerWorld) fill(topic string, from, next int) {
	part := &logv1.TopicRecords{Topic: topic, ExpectedOffset: new(uint64(from))}
	for i := from; i < next; i++ {
		part.Records = append(part.Records, &logv1.Record{Key: []byte{byte(i % jobKeys)}, Value: []byte(strconv.Itoa(i))})
	}
	o.until("records for "+topic, func() error {
		_, err := o.topics.ProduceBatch(o.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})
		return ignoreReason(apierr.ReasonConflict, err) // an earlier try has worked
	})
}

// values returns the values of a topic's records, parsed as integers.
func (o consumerWorld) values(topic string) (values []int) {
	records, err := o.ReadTopic(o.ctx, o.leader(), topic, o.topicNextOffset("client", topic))
	require.NoError(o.t, err)
	for _, rec := range records {
		n, err := strconv.Atoi(string(rec.GetValue()))
		require.NoError(o.t, err)
		values = append(values, n)
	}
	return values
}

// createQueue creates a queue with a short lease and so many attempts that it has no dead letters.
func (o consumerWorld) createQueue(topic, name string, byKey bool) {
	_, err := o.topics.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: topic, Queue: name, Create: true, Settings: &logv1.QueueSettings{
		LeaseMs: new(uint32(shortLease.Milliseconds())), MaxAttempts: new(uint32(255)), ByKey: &byKey, MaxBackoffMs: new(uint64(1)),
	}})
	require.NoError(o.t, err)
}

// checkNoLag returns an error unless the topic has the given number of consumers, and they have finished all its
// records.
func (o consumerWorld) checkNoLag(topic string, consumers int) error {
	cursors, err := o.topics.ListCursors(o.ctx, &logv1.ListConsumersRequest{Topic: topic})
	queues, err2 := o.topics.ListQueues(o.ctx, &logv1.ListConsumersRequest{Topic: topic})
	var lag uint64
	for _, c := range cursors.GetCursors() {
		lag += c.GetLag()
	}
	for _, q := range queues.GetQueues() {
		lag += q.GetLag()
	}
	if lag > 0 || len(cursors.GetCursors())+len(queues.GetQueues()) != consumers {
		return errors.Join(err, err2, fmt.Errorf("%v %v", cursors, queues))
	}
	return nil
}

func (o consumerWorld) commit(topic, done string) error {
	_, err := o.topics.Commit(o.ctx, &logv1.CommitRequest{Topic: topic, Cursor: consumerName, Done: done})
	return err
}

// failOver kills the leader, and starts it again once another node leads.
func (o consumerWorld) failOver() {
	leader := o.leader()
	require.NoError(o.t, leader.Kill())
	o.leader()
	require.NoError(o.t, leader.Start())
	require.NoError(o.t, o.NodeReady(o.ctx, leader))
}

// outputTopics returns the two topics to which the consumers of the given topic write their results.
func outputTopics(topic string) []string { return []string{topic + ".left", topic + ".right"} }

// outputRequest returns a batch that appends value to both output topics and, with the done token, marks an input
// record as finished.
func outputRequest(topic string, value []byte, done string) *logv1.ProduceBatchRequest {
	req := batchToEach(string(value), outputTopics(topic))
	req.Done = done
	return req
}

// consumerProcess returns a process for testdata/consumer, without starting it. The test's cleanup kills it.
func (w *world) consumerProcess(role string, proxy *harness.Proxy, topic, worker string) *harness.Process {
	args := append([]string{role, proxy.Addr, topic, consumerName, worker}, outputTopics(topic)...)
	p := &harness.Process{Name: role, Path: filepath.Join(bin, "consumer"), Args: args, Log: filepath.Join(w.t.TempDir(), "out")}
	w.t.Cleanup(func() {
		_ = p.Kill() // it may have ended
		if w.t.Failed() {
			w.t.Logf("the end of the output of %v:\n%s", p.Args, p.Tail(5))
		}
	})
	return p
}

// outputOf returns the output of p.
func (o consumerWorld) outputOf(p *harness.Process) string {
	return testutil.ReadFile(o.t, p.Log)
}

// awaitDoneToken waits until the exclusive stream of p has received the record at offset, and returns that record's
// done token.
func (o consumerWorld) awaitDoneToken(p *harness.Process, offset int) string {
	pattern := fmt.Sprintf(`got %d (\S+)\n`, offset)
	o.logs(p, pattern)
	return regexp.MustCompile(pattern).FindStringSubmatch(o.outputOf(p))[1]
}

func TestConsumersOutliveProcesses(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	o := startConsumerWorld(t)
	o.run("consumers continue through another proxy", consumerWorld.anotherProxyContinues)
	o.run("the owner is killed", func(o consumerWorld) {
		o.takeOver("owner", func(owner *harness.Process) error { return owner.Kill() })
	})
	o.run("the owner's proxy is killed", func(o consumerWorld) {
		o.takeOver("proxy", func(*harness.Process) error { return o.Proxy[1].Kill() })
	})
	o.run("the owner outlives the leader", consumerWorld.ownerOutlivesLeader)
	o.run("leases outlive leaders", consumerWorld.leasesOutliveLeaders)
	o.run("keys keep their order", consumerWorld.keysKeepTheirOrder)
}

func (o consumerWorld) anotherProxyContinues() {
	const topic = "moving"
	t, topics := o.t, logv1.NewTopicsClient(o.naiveTo(o.Proxy[1]))
	o.fill(topic, 0, 5)
	next := func(done string, want int) string {
		resp, err := topics.Consume(o.ctx, &logv1.TopicConsumeRequest{Topic: topic, Cursor: consumerName, Done: done})
		require.NoError(t, err)
		require.Equal(t, strconv.Itoa(want), string(resp.GetRecord().GetValue()))
		return resp.GetDone()
	}
	receive := func(want int) string {
		resp, err := topics.Receive(o.ctx, &logv1.ReceiveRequest{Topic: topic, Queue: consumerName, Worker: "w"})
		require.NoError(t, err)
		require.Len(t, resp.GetDeliveries(), 1)
		require.EqualValues(t, want, resp.GetDeliveries()[0].GetRecord().GetOffset())
		return resp.GetDeliveries()[0].GetReceipt()
	}
	done := next(next("", 0), 1)
	_, err := topics.Commit(o.ctx, &logv1.CommitRequest{Topic: topic, Cursor: consumerName, Done: done})
	require.NoError(t, err)
	done, receipt := next(done, 2), receive(0)

	require.NoError(t, o.Proxy[1].Kill())
	topics = o.topics
	next("", 2)
	next(done, 3)
	receive(0) // the worker still holds it
	_, err = topics.Ack(o.ctx, &logv1.AckRequest{Topic: topic, Queue: consumerName, Receipts: []string{receipt}})
	require.NoError(t, err)
	receive(1)
}

// startOwnerAndStandby starts two exclusive streams on a new topic. On return the owner, which uses the second proxy,
// has received three records, and the first of them is committed. The returned string is the done token of the third.
func (o consumerWorld) startOwnerAndStandby(topic string) (owner, standby *harness.Process, done string) {
	o.fill(topic, 0, 3)
	owner, standby = o.consumerProcess("own", o.Proxy[1], topic, ""), o.consumerProcess("own", o.proxy, topic, "")
	require.NoError(o.t, owner.Start())
	done = o.awaitDoneToken(owner, 2)
	require.NoError(o.t, o.commit(topic, o.awaitDoneToken(owner, 0)))
	require.NoError(o.t, standby.Start())
	o.logs(standby, "started")
	return owner, standby, done
}

func (o consumerWorld) takeOver(topic string, kill func(owner *harness.Process) error) {
	owner, standby, done := o.startOwnerAndStandby(topic)
	require.NoError(o.t, kill(owner))
	o.awaitDoneToken(standby, 1)
	require.NotContains(o.t, o.outputOf(standby), "got 0")
	require.Equal(o.t, apierr.ReasonCursorMoved, apierr.ReasonOf(o.commit(topic, done)), "the former owner cannot commit")
	require.NoError(o.t, o.commit(topic, o.awaitDoneToken(standby, 2)))
}

// The owner of a cursor keeps it through a failover, because a new leader waits three seconds for the owner.
func (o consumerWorld) ownerOutlivesLeader() {
	const topic = "failover"
	owner, standby, done := o.startOwnerAndStandby(topic)
	o.failOver()
	o.pause(4 * time.Second)
	require.NoError(o.t, o.commit(topic, done), "the owner lost its cursor in the failover")
	o.fill(topic, 3, 4)
	o.awaitDoneToken(owner, 3)
	require.Equal(o.t, 4, strings.Count(o.outputOf(owner), "got "), "the owner has each record once")
	require.NotContains(o.t, o.outputOf(standby), "got ")
}

// Eight workers fail some records and drop others, and the leader dies while each key has records left.
func (o consumerWorld) keysKeepTheirOrder() {
	const topic, records = "keyed", 120
	o.fill(topic, 0, records)
	o.createQueue(topic, consumerName, true)
	var isHalfway, hasFailedOver atomic.Bool
	var handled [records]atomic.Bool
	handle := func(ctx context.Context, d *logv1.Delivery) (err error) {
		harness.Sleep(ctx, rand.N(10*time.Millisecond))
		switch at := d.GetRecord().GetOffset(); {
		case at >= jobKeys && !handled[at-jobKeys].Load():
			return fmt.Errorf("record %d came before record %d was handled", at, at-jobKeys)
		case at >= records/2 && !hasFailedOver.Load():
			isHalfway.Store(true)
		case rand.IntN(20) == 0:
		case rand.IntN(5) == 0:
			_, err = o.topics.Ack(ctx, &logv1.AckRequest{Topic: topic, Queue: consumerName, Receipts: []string{d.GetReceipt()}, Action: logv1.AckAction_ACK_ACTION_RETRY, DelayMs: 20})
		default:
			handled[at].Store(true)
			_, err = o.topics.ProduceBatch(ctx, outputRequest(topic, d.GetRecord().GetValue(), d.GetReceipt()))
		}
		return ignoreReason(apierr.ReasonAlreadyDone, err)
	}
	ctx, cancel := context.WithCancel(o.ctx)
	workers, ctx := errgroup.WithContext(ctx)
	defer func() { cancel(); _ = workers.Wait() }()
	for range 8 {
		workers.Go(func() (err error) {
			for err == nil {
				var resp *logv1.ReceiveResponse
				resp, err = o.topics.Receive(ctx, &logv1.ReceiveRequest{Topic: topic, Queue: consumerName, WaitMs: 1000})
				for _, d := range resp.GetDeliveries() {
					err = handle(ctx, d)
				}
			}
			return err
		})
	}
	o.until("the queue has no lag", func() error {
		require.NoError(o.t, context.Cause(ctx))
		if isHalfway.Load() && !hasFailedOver.Load() {
			o.failOver()
			hasFailedOver.Store(true)
		}
		return o.checkNoLag(topic, 1)
	})
	values := o.values(outputTopics(topic)[0])
	require.Len(o.t, values, records)
	var seen [jobKeys]int
	for _, v := range values {
		require.Equal(o.t, seen[v%jobKeys], v/jobKeys, "outputs: %v", values)
		seen[v%jobKeys]++
	}
}
