package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	ruleYields  = "a loss of jobs is reported" // and only a reader's queue yields
	ruleInPlace = "a redrive appends nothing"
)

// crowdedSize is the cluster's size, which the jobs of a few seconds exceed.
const crowdedSize = 4 << 10

var (
	simSpy     = record.Consumer{Topic: simJobs, Name: "spy", Queue: true} // its creator may only read the topic
	simLetters = record.Consumer{Topic: simJobs + record.DeadSuffix, Name: record.RedriveCursor(simPlain.Name)}
)

// The cluster's limits delete no job, a reader's queue yields and reports it, and no redrive appends, while leaders come and go.
func TestCrowdedQueuesThroughFailovers(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			res := simulate(t, simOptions{seed: seed, length: 20 * time.Second, consumers: true, crowded: true, gaps: seed == 1})
			t.Log(res.counts)
			res.require(t, seed)
		})
	}
}

// playCrowding is like world.playFailovers, but simJobs is under the cluster's limits, and the only worker of simSpy is too slow.
func (w *world) playCrowding() {
	w.startClient(record.Consumer{}, 150*time.Millisecond, (*simClient).feed)
	w.startClient(simPlain, 3*time.Second, (*simClient).operateJobs)
	for range 4 {
		w.startClient(simPlain, 100*time.Millisecond, (*simClient).work)
	}
	w.startClient(simSpy, 3*time.Second, (*simClient).work)
	w.startClient(simLetters, 500*time.Millisecond, (*simClient).appendLetter)
	w.spawn(w.advanceRetention)
	// These events come first: a full topic waits for a leader that has lasted ten seconds, and may find none later.
	w.await("no queue has yielded, or no letter was refused", func(c *counts) bool { return min(c.Yielded, c.ReportedLosses, c.RefusedLetters) > 0 })
	w.spawn(w.injectFailovers)
	w.pause(w.opt.length)
}

func (c *simClient) caller() dispatch.Caller { return dispatch.Caller{IsReader: c.consumer == simSpy} }

// appendLetter tries to redrive as a client of v0.5.0 does: it appends the next dead letter to the topic, with the token of its cursor.
func (c *simClient) appendLetter(ctx context.Context, n *simNode) {
	since := c.o.confirmations()
	s, err := n.r.Consumers().Next(ctx, c.caller(), dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: c.consumer}, Done: c.done})
	c.done = ""
	if err != nil || len(s.Records) == 0 || !c.o.checkDelivery(n, c.id, s.Done, delivered(s.Records[0]), since) {
		return
	}
	c.o.noteReported(c.o.consumed.handled, s.Done)
	again := record.AppendHeader(slices.Clone(delivered(s.Records[0])), record.HeaderOnlyQueue, simJobs+"/"+simPlain.Name)
	part := record.Part{Topic: simJobs, Count: 1, Records: record.AppendToBatch(nil, again), Done: new(s.Done)}
	c.pauseRandomly(300 * time.Millisecond)
	c.atLeader(func(c *simClient, ctx context.Context, n *simNode) {
		p, err := n.r.Submit(replica.Batch{Count: 1, Parts: []record.Part{part}, Timestamp: time.Now().UnixNano()})
		if err != nil {
			return
		}
		if res, err := p.Wait(ctx); err == nil && errors.As(res.Parts[0].Err, new(*record.InvalidError)) {
			c.o.count(func(c *counts) { c.RefusedLetters++ })
			c.done = s.Done.Token()
		}
	})
}

// checkNoRedrive checks records that an entry appends; mu is held.
func (o *oracle) checkNoRedrive(a simAppend) {
	if a.first != nil && a.first.Done != nil && a.first.Done.Consumer == simLetters {
		o.violateLocked(ruleInPlace, "entry %d appends dead letter %d to %s", o.applied, a.first.Done.Offset-1, a.topic.name)
	}
}

// simLoss is what a queue has yielded. It outlasts rewinds.
type simLoss struct {
	mayYield bool
	yielded  uint64 // jobs
	reported uint64 // by entries
	told     uint64 // to workers. A response can get lost
}

// judgeLoss reports whether the state machine accepts a record.Yield or a record.Report.
func (c *simConsumer) judgeLoss(mark *record.Mark) bool {
	if mark.Action == record.Report {
		return uint64(mark.Offset) <= c.loss.yielded-c.loss.reported
	}
	return !c.topic.config.KeepUnfinished && int(mark.Offset) <= len(c.topic.records)
}

// yielding returns the jobs that a record.Yield ends, blocked ones first.
func (c *simConsumer) yielding(mark *record.Mark) []record.Offset {
	others := slices.DeleteFunc(c.openBelow(mark.Offset), func(offset record.Offset) bool {
		j := c.job(offset)
		return j.is(jobs.Blocked, jobs.Leased) || j.is(jobs.Scheduled) && j.due > mark.Time
	})
	return slices.DeleteFunc(slices.Concat(c.inState(jobs.Blocked), others, c.inState(jobs.Dead)), func(offset record.Offset) bool { return offset >= mark.Offset })
}

// checkLoss checks the error of a receive.
func (o *oracle) checkLoss(n *simNode, queue record.Consumer, err error) {
	lost, ok := errors.AsType[apierr.JobsLost](err)
	if !ok {
		return
	}
	awaitOracle()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !n.alive.Load() || o.found != nil {
		return
	}
	o.counts.ReportedLosses++
	loss := o.model.consumers[queue].loss
	loss.told += lost.Jobs
	if lost.Jobs == 0 || loss.told > loss.reported {
		o.violateLocked(ruleYields, "%s reports %d lost jobs of %s, which has %+v", n.id, lost.Jobs, queue, *loss)
	}
}

// lossOf returns what a queue has yielded so far.
func (o *oracle) lossOf(queue record.Consumer) simLoss {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c := o.model.consumers[queue]; c != nil {
		return *c.loss
	}
	return simLoss{}
}

// checkReported checks a receive that has succeeded. before is the queue's loss when the call began.
func (o *oracle) checkReported(n *simNode, queue record.Consumer, before simLoss) {
	if now := o.lossOf(queue); now.reported < before.yielded && n.alive.Load() {
		o.violate(ruleYields, "%s delivers jobs of %s, which has %+v", n.id, queue, now)
	}
}
