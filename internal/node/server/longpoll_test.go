package server_test

import (
	"context"
	"flag"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/throttle/throttletest"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const longestWaitMs = 300_000

// startIdle returns a rig whose topic orders is empty and has the queue mail.
func startIdle(t *testing.T) *topicRig {
	r := startTopics(t, onlyOrders)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
	r.setMail(nil).ok(t)
	return r
}

// awaitReceivers blocks until n receivers wait on the queue mail.
func (r *topicRig) awaitReceivers(n int) {
	q := call(r.real.Topics().Consumers.Find(record.Consumer{Topic: "orders", Name: "mail", Queue: true})).ok(r.t).Consumer
	require.Eventually(r.t, func() bool { return r.real.Consumers().Activity(q).Waiting == n }, 2*time.Minute, time.Millisecond)
}

func TestWaitingCallsAndHoldsEnd(t *testing.T) {
	for want, end := range map[error]func(*topicRig){
		apierr.Draining{}:         func(r *topicRig) { require.NoError(r.t, r.srv.Drain(r.ctx)) },
		apierr.PermissionDenied{}: func(r *topicRig) { r.reload(basePolicy + "p, alice, other, consume\np, alice, orders, consume.read") },
		apierr.TopicNotFound{}:    func(r *topicRig) { call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).ok(r.t) },
	} {
		t.Run(fmt.Sprintf("%T", want), func(t *testing.T) {
			r, ctx := startIdle(t), t.Context() // no deadline ends the waits
			ended := make(chan error, 2)
			next := billing("")
			next.WaitMs = longestWaitMs
			go func() { ended <- call(r.alice.Consume(ctx, next)).err }()
			go func() { ended <- call(r.alice.Receive(ctx, mail(1, longestWaitMs))).err }()
			r.awaitReceivers(1)
			require.Eventually(t, func() bool { return len(r.real.Topics().Consumers.List()) == 2 }, testTimeout, time.Millisecond)
			hold := call(r.proxy().HoldCursor(r.ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "owned", Exclusive: true})).ok(t)
			call(hold.Recv()).ok(t)
			standby := call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "owned", Exclusive: true})).ok(t)
			call(standby.Header()).ok(t)
			tail := call(r.alice.ConsumeStream(r.ctx, billing(""))).ok(t)
			call(tail.Header()).ok(t)

			r.reload(basePolicy + aliceAndBob) // this change ends nothing
			end(r)
			require.Eventually(t, func() bool { return len(ended) == 2 }, testTimeout, time.Millisecond)
			for i, err := range []error{<-ended, <-ended, call(hold.Recv()).err, call(standby.Recv()).err, call(tail.Recv()).err} {
				require.Equal(t, []any{status.Code(want), apierr.ReasonOf(want)}, []any{status.Code(err), apierr.ReasonOf(err)}, "call %d: %v", i, err)
			}
		})
	}
}

func TestALongPollEndsBeforeTheDeadlineAndIsNotCountedAsLatency(t *testing.T) {
	r := startIdle(t)
	next := billing(call(r.alice.Consume(r.ctx, billing(""))).ok(t).Done)
	next.WaitMs = 1
	require.Nil(t, call(r.alice.Consume(r.ctx, next)).ok(t).Record)
	testutil.Eventually(t, testTimeout, func() error { // retry, because a stalled machine may miss the deadline
		ctx, cancel := context.WithTimeout(r.ctx, 500*time.Millisecond)
		defer cancel()
		return call(r.alice.Receive(ctx, mail(1, longestWaitMs))).err
	})
	timed := r.timedCalls()
	require.Equal(t, []uint64{1, 0}, []uint64{timed["Consume"], timed["Receive"]})
}

// timedCalls returns how many calls of each method the latency histogram has.
func (r *topicRig) timedCalls() map[string]uint64 {
	timed := make(map[string]uint64)
	for _, f := range call(r.reg.Gather()).ok(r.t) {
		if f.GetName() == "grpc_server_handling_seconds" {
			for _, m := range f.GetMetric() {
				timed[m.GetLabel()[0].GetValue()] += m.GetHistogram().GetSampleCount()
			}
		}
	}
	return timed
}

func TestCursorsAndQueuesShareTheReadRate(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) { c.Rates.Consume = 1 })
	r.fill("orders", large)
	for range 4 { // the burst is 4 MiB
		call(r.alice.Consume(r.ctx, billing(""))).ok(t)
	}
	receipt := call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt
	throttletest.RequireOverloaded(t, call(r.alice.Receive(r.ctx, mail(1, 0))).err)
	throttletest.RequireOverloaded(t, call(r.alice.Consume(r.ctx, billing(""))).err)
	r.fill("orders", "next")
	require.Empty(t, call(r.alice.Ack(r.ctx, doneWith(&logv1.Delivery{Receipt: receipt}, 1, ""))).ok(t).Deliveries)
}

var manyReceivers = flag.Int("receivers", 1500, "how many receivers wait at once; a multiple of 500")

func TestManyReceiversOfOnePrincipalWait(t *testing.T) {
	const perConnection = 500 // a proxy spreads its receivers over connections in the same way
	r, receivers := startIdle(t), *manyReceivers
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(t.Context(), record.MetadataPrincipal, "alice"))
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	responses := make(chan callResult[*logv1.ReceiveResponse], receivers)
	for waiting := perConnection; waiting <= receivers; waiting += perConnection {
		proxy := logv1.NewTopicsClient(r.dial(tlsconf.RoleProxy, "p1"))
		for range perConnection {
			calls.Go(func() { responses <- call(proxy.Receive(ctx, mail(1, longestWaitMs))) })
		}
		r.awaitReceivers(waiting)
	}
	call(r.alice.Produce(ctxOf(t), recordTo("orders", "a"))).ok(t)
	require.Len(t, (<-responses).ok(t).Deliveries, 1)
	r.awaitReceivers(receivers - 1)
}
