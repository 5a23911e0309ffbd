package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// simBackoff is the first delay of every queue that has a backoff. It doubles once.
const simBackoff = 200 * time.Millisecond

// Busy queues keep their promises while leaders come and go.
func TestQueuesThroughFailovers(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			res := simulate(t, simOptions{seed: seed, length: 30 * time.Second, consumers: true, failovers: true})
			t.Log(res.counts)
			if res.found != nil {
				t.Fatal(res.report(seed))
			}
		})
	}
}

// playFailovers is like world.play, but has only the clients of queues, and outages so short that leases outlast them.
func (w *world) playFailovers() {
	w.startClient(record.Consumer{}, 300*time.Millisecond, (*simClient).feed)
	w.startClient(record.Consumer{}, 6*time.Second, (*simClient).operate)
	w.startQueueClients(5, 100*time.Millisecond)
	w.spawn(w.erase)
	if w.rng.IntN(3) == 0 {
		w.spawn(w.advanceRetention)
	}
	w.spawn(w.injectFailovers)
	w.pause(w.opt.length)
}

func (w *world) injectFailovers(rng *rand.Rand) {
	for w.pause(time.Duration(rng.IntN(6000)) * time.Millisecond) {
		w.degradeLinks(time.Millisecond<<rng.IntN(6), 0) // slow commits let rounds overlap
		if n := w.leader(); n != nil && rng.IntN(3) == 0 {
			n.host.losePower(rng.Uint64())
			n.host.start()
		} else if n != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			w.o.logEvent(n.id, "hands leadership over")
			_ = n.r.Transfer(ctx, "")
			cancel()
		}
	}
}

func (w *world) startQueueClients(workers int, pace time.Duration) {
	w.startClient(record.Consumer{}, 4*time.Second, (*simClient).retainJobs)
	if w.opt.keys {
		w.startClient(record.Consumer{}, 4*time.Second, (*simClient).deleteJobKey)
	}
	for _, name := range []record.Consumer{simPlain, simKeyed} {
		w.startClient(name, 3*time.Second, (*simClient).operateJobs)
		for range workers {
			w.startClient(name, pace, (*simClient).work)
		}
	}
}

// retainJobs makes simJobs keep little but its unfinished jobs. At times it overrides that.
func (c *simClient) retainJobs(ctx context.Context, n *simNode) {
	switch t, err := n.r.Topics().Find(simJobs); {
	case err != nil:
	case c.oneIn(12):
		_ = n.r.TrimTopic(ctx, simJobs, t.ID, t.Next-min(t.Next, record.Offset(c.rng.IntN(40))))
	case c.oneIn(12):
		_ = n.r.UpdateTopic(ctx, simJobs, record.TopicConfig{}, record.SetsKeepUnfinished|record.SetsRetainSize)
	case c.oneIn(2):
		config := record.TopicConfig{KeepUnfinished: true, RetainSize: 1024 << c.rng.IntN(5), RetainAge: time.Duration(c.rng.IntN(3)) * time.Second}
		_ = n.r.UpdateTopic(ctx, simJobs, config, record.SetsKeepUnfinished|record.SetsRetainSize|record.SetsRetainAge)
	}
}

// operateJobs makes a random call of an operator on jobs.
func (c *simClient) operateJobs(ctx context.Context, n *simNode) {
	view, _ := n.r.Topics().Consumers.Find(c.consumer)
	if view.Consumer == nil {
		return
	}
	d, offset := n.r.Consumers(), max(view.Consumer.FirstOpen()+record.Offset(c.rng.IntN(8)), 3)-3
	switch k := c.rng.IntN(12); {
	case k < 2:
		c.o.noteOperated(c.o.consumed.cancelled, c.consumer, offset)
		_, _ = d.Cancel(ctx, c.consumer, []record.Offset{offset})
	case k < 6:
		offsets := []record.Offset{offset, offset + 1, offset + 2}
		c.o.noteOperated(c.o.consumed.hurried, c.consumer, offsets...)
		_, _ = d.Redrive(ctx, c.consumer, offsets)
	case k < 8:
		_, _ = d.RedriveDead(ctx, c.consumer)
	case k == 8:
		for below := range offset {
			c.o.noteOperated(c.o.consumed.cancelled, c.consumer, below)
		}
		_, _ = d.Purge(ctx, c.consumer, &offset)
	case k == 9:
		_, _ = d.Change(ctx, dispatch.Caller{}, c.consumer, dispatch.Change{Op: entry.Rewind, Offset: &offset})
	default:
		_, _ = d.Change(ctx, dispatch.Caller{}, c.consumer, dispatch.Change{
			Op: entry.Configure, Fields: record.SetsBackoff | record.SetsMaxBackoff | record.SetsMaxBlocked | record.SetsDeadAge,
			QueueConfig: record.QueueConfig{Backoff: simBackoff, MaxBackoff: 2 * simBackoff, MaxBlocked: 1 << c.rng.IntN(4), DeadAge: time.Second << c.rng.IntN(4)},
		})
	}
}

// prepareQueue creates the queue, or at times ends its pause, and reports whether it exists.
func (c *simClient) prepareQueue(ctx context.Context, n *simNode) bool {
	r, err := n.r.Topics().Consumers.Find(c.consumer)
	settings := record.QueueConfig{Lease: 500 * time.Millisecond << c.rng.IntN(3), MaxAttempts: 3, MaxOpen: 1 + 3*c.rng.Uint32N(4), ByKey: c.consumer != simPlain}
	settings.MaxBackoff = 2 * simBackoff // the default delays would outlast the run
	if c.opt.crowded {                   // the workers of simPlain must keep up
		settings.MaxOpen = 20
	}
	caller := c.caller()
	caller.Creator = c.rng.Uint64N(2)
	switch {
	case err != nil:
	case r.Consumer == nil:
		fields := record.SetsLease | record.SetsMaxAttempts | record.SetsMaxOpen | record.SetsByKey | record.SetsMaxBackoff
		_, _ = n.r.Consumers().Change(ctx, caller, c.consumer, dispatch.Change{Op: entry.Ensure, QueueConfig: settings, Fields: fields})
	case r.Consumer.Paused && c.rng.IntN(4) == 0:
		_, _ = n.r.Consumers().Change(ctx, caller, c.consumer, dispatch.Change{Op: entry.Configure, Fields: record.SetsPaused})
	}
	return r.Consumer != nil
}

// nameOrNone returns a name for a worker or its process.
func (c *simClient) nameOrNone() string { return []string{"", c.id}[c.rng.IntN(2)] }

// work receives records of a queue, and settles them in any order, some too late and some never.
func (c *simClient) work(ctx context.Context, n *simNode) {
	if !c.prepareQueue(ctx, n) {
		return
	}
	ask := dispatch.ReceiveRequest{Worker: c.nameOrNone(), Process: c.nameOrNone(), Max: c.rng.IntN(5), Wait: time.Duration(c.rng.IntN(2)) * time.Second}
	since, began := c.o.confirmations(), time.Now()
	loss := c.o.lossOf(c.consumer)
	got, _, err := n.r.Consumers().Receive(ctx, c.caller(), c.consumer, ask)
	c.o.checkLoss(n, c.consumer, err)
	if c.isReliable && err != nil && strings.Contains(err.Error(), "redrive or cancel the dead jobs") { // few rows are that soon used up
		_, _ = n.r.Consumers().RedriveDead(ctx, c.consumer)
	}
	if len(got) > 0 {
		c.o.checkReported(n, c.consumer, loss)
	}
	c.settle(n, got, since, began)
}

// settle acknowledges the records that n has delivered. The parameter since is the number of confirmations when the
// call began.
func (c *simClient) settle(n *simNode, got []dispatch.Delivery, since int, began time.Time) {
	for _, d := range got {
		if !c.o.checkDelivery(n, c.id, d.Receipt, d.Record, since) {
			return
		}
		c.o.notePromise(n, d.Receipt, began.Add(d.Lease))
	}
	for _, i := range c.rng.Perm(len(got)) {
		if c.oneIn(10) && !c.pauseRandomly(2*time.Second) {
			return
		}
		for isLong := c.oneIn(8); isLong && c.pauseRandomly(got[i].Lease/2+1); isLong = !c.oneIn(4) {
			c.atLeader(func(c *simClient, ctx context.Context, n *simNode) { c.extend(ctx, n, got[i].Receipt) })
		}
		for again := !c.oneIn(10); again; again = c.oneIn(6) {
			c.atLeader(func(c *simClient, ctx context.Context, n *simNode) { c.ack(ctx, n, got[i].Receipt) })
		}
	}
}

// awaitOracle lets the oracle see the entry that is being applied. A leader reads a job table in the middle of one.
func awaitOracle() { time.Sleep(time.Nanosecond) }

func (c *simClient) extend(ctx context.Context, n *simNode, receipt record.Mark) {
	began := time.Now()
	verdicts, lease, err := n.r.Consumers().Ack(ctx, c.consumer, dispatch.Ack{Action: dispatch.Extend, Receipts: []string{receipt.Token()}})
	if !c.succeeded(n, err) {
		return
	}
	awaitOracle()
	c.o.checkExtension(n, receipt, verdicts[0])
	if verdicts[0] == machine.Accepted {
		c.o.notePromise(n, receipt, began.Add(lease))
	}
}

// ack sends one random acknowledgement that ends a lease.
func (c *simClient) ack(ctx context.Context, n *simNode, receipt record.Mark) {
	a := dispatch.Ack{Receipts: []string{receipt.Token()}, Delay: time.Duration(c.rng.IntN(3)) * 300 * time.Millisecond, Reason: c.id}
	due := time.Now().Add(a.Delay)
	switch {
	case c.oneIn(5):
		view, _ := n.r.Topics().Consumers.Find(c.consumer)
		a.Action = dispatch.Retry
		if view.Consumer != nil && view.Consumer.Backoff > 0 && c.oneIn(2) {
			a.UseBackoff, due = true, time.Now().Add(simBackoff*time.Duration(min(receipt.Attempt, 2)))
		}
	case c.oneIn(10):
		a.Action = dispatch.Release
	case c.oneIn(12):
		a.Action = dispatch.GiveUp
		c.o.noteReported(c.o.consumed.givenUp, receipt)
	default:
		c.o.noteReported(c.o.consumed.handled, receipt)
		if c.oneIn(3) {
			c.output(ctx, n, receipt, receipt)
		} else {
			c.finish(ctx, n, receipt)
		}
		return
	}
	c.o.noteReturned(receipt)
	switch verdicts, _, err := n.r.Consumers().Ack(ctx, c.consumer, a); {
	case !c.succeeded(n, err), verdicts[0] == machine.Stale:
	case verdicts[0] == machine.AlreadyDone, a.Action == dispatch.GiveUp:
		awaitOracle()
		c.o.checkConfirmation(n, receipt)
	default:
		c.o.noteDelay(n, receipt, a.Action, due)
	}
}

// finish finishes a record, and settles the next ones if the response has any.
func (c *simClient) finish(ctx context.Context, n *simNode, receipt record.Mark) {
	f := dispatch.Finish{Queue: c.consumer, Receipts: []string{receipt.Token()}, Next: c.rng.IntN(3), Worker: c.nameOrNone(), Process: c.nameOrNone()}
	since, began := c.o.confirmations(), time.Now()
	n.r.Consumers().Finish(ctx, "", &f)
	if !c.succeeded(n, f.Err) {
		return
	}
	for _, d := range f.Deliveries {
		if d.Receipt.Offset == receipt.Offset && f.Verdicts[0] == machine.Accepted {
			c.o.violate(ruleStaysDone, "%s delivers record %d of %s in the response to its ack", n.id, receipt.Offset, c.consumer)
		}
	}
	c.o.checkConfirmation(n, receipt)
	c.settle(n, f.Deliveries, since, began)
}
