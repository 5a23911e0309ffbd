package monitor

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A queue gets at most one warning in lossWarningInterval, and one check at most maxLossWarnings. Later warnings include
// what was held back.
const (
	lossWarningInterval = time.Minute
	maxLossWarnings     = 10
)

// LossWatch warns when retention deletes unfinished jobs. It needs neither a worker nor a scrape to notice that.
type LossWatch struct {
	ID      string
	Catalog ConsumerCatalog
	Clock   func() time.Time
	Events  *events.Log
	Logger  hclog.Logger

	mu        sync.Mutex // guards all below
	agenda    *catalog.Agenda
	queues    map[string]map[string]*queueLoss // by topic and name
	nextCheck time.Time
}

// queueLoss is what the checks have found in one queue.
type queueLoss struct {
	epoch  uint64
	floor  catalog.FloorVersion // lowest is of this floor, which saves reads of the index
	lowest record.Offset
	// lost has the counts of the last two checks. One may be too low, since a queue's jobs can be newer than its Skipped.
	lost       [2]uint64
	unreported uint64

	lastLoss, warned time.Time
}

// check visits the queues of the topics that have changed, unless that would take too much of the node's time. The node must be ready.
func (w *LossWatch) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	warnings := 0
	if began.Before(w.nextCheck) {
		return
	}
	if w.agenda == nil {
		w.agenda = catalog.NewAgenda(w.Catalog.Topics, catalog.WithQueues)
		w.queues = make(map[string]map[string]*queueLoss)
	}
	for _, topic := range w.agenda.Due(began, maps.Keys(w.queues)) {
		current := make(map[string]*queueLoss)
		for _, c := range w.Catalog.Consumers.QueuesOf(topic) {
			q := w.stateOf(c)
			current[c.Name] = q
			err := w.count(c, q)
			if q.unreported > 0 && warnings < maxLossWarnings && began.Sub(q.warned) >= lossWarningInterval {
				w.warn(c, q)
				q.warned = began
				warnings++
			}
			if err != nil || q.unreported > 0 || q.lost[0] != q.lost[1] {
				w.agenda.Again(topic)
			}
		}
		if len(current) > 0 {
			w.queues[topic] = current
		} else {
			delete(w.queues, topic)
		}
	}
	w.nextCheck = restUntil(began)
}

func (w *LossWatch) warn(c *machine.Consumer, q *queueLoss) {
	text := fmt.Sprintf("%s has lost %d unfinished jobs to retention, a trim or an erasure. If that was not intended, keep the topic's records longer, add workers, or delete the queue if it is unused",
		c.Consumer, q.unreported)
	w.Logger.Warn(text, "node", w.ID, "lost_total", q.lost[0])
	w.Events.Addf("jobs_lost", events.Warning, w.ID, "%s", text)
	q.unreported = 0
}

// stateOf counts the jobs that a queue has skipped before its first check as old losses.
func (w *LossWatch) stateOf(c *machine.Consumer) *queueLoss {
	q := w.queues[c.Topic][c.Name]
	if q == nil || !record.IsSameConsumer(q.epoch, c.Epoch) {
		// A recreated queue counts from 0, so the counts of its predecessor would hide its losses.
		return &queueLoss{epoch: c.Epoch, lost: [2]uint64{c.Skipped}}
	}
	return q
}

// count updates q.
func (w *LossWatch) count(c *machine.Consumer, q *queueLoss) error {
	t, err := w.Catalog.Topics.Find(c.Topic)
	if err != nil {
		return err
	}
	// Pinned jobs lie below the floor and can still run. They would otherwise count as lost.
	t = t.WithPins()
	if t.FloorVersion() != q.floor && c.FirstOpen() < t.Next {
		q.lowest, err = w.Catalog.Records.Lowest(t.NoWait())
		if err != nil {
			return err
		}
		q.floor = t.FloorVersion()
	}
	lost := c.Skipped + gone(c, &t, q.lowest)
	if known := max(q.lost[0], q.lost[1]); lost > known {
		q.unreported += lost - known
		q.lastLoss = w.Clock()
	}
	q.lost = [2]uint64{lost, q.lost[0]}
	return nil
}

// gone returns how many unfinished records lie below the lowest offset of t.
func gone(c *machine.Consumer, t *catalog.Topic, lowest record.Offset) uint64 {
	if c.FirstOpen() >= lowest {
		return 0
	}
	c = c.Frozen() // a job that finishes between the two counts is not lost
	_, all := t.Unfinished(c, 0, t.Next)
	_, readable := t.Unfinished(c, lowest, t.Next)
	return all - readable
}

// LastLoss returns when a check last found more lost jobs in a queue, or zero.
func (w *LossWatch) LastLoss(name record.Consumer) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if q := w.queues[name.Topic][name.Name]; q != nil {
		return q.lastLoss
	}
	return time.Time{}
}
