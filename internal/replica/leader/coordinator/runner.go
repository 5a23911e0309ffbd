package coordinator

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

const (
	// stepBytes bounds the calls that share a step. A larger call has its step to itself.
	stepBytes = 512 << 10
	// maxLateness is how late a timer may fire. Beyond it, this process has been paused, and heartbeats wait in its sockets.
	maxLateness = time.Second
)

var rebalanceLines = loglimit.Rule{Period: time.Minute, Burst: 60, PerSource: 6}

// call is a request in a runner's queue.
type call struct {
	size  int
	serve func(*group) // runs again if its step is undone
	fail  func(error)
}

// runner takes one group through its steps. It has a goroutine only while it has work.
type runner struct {
	*tenure
	name string

	// Guarded by tenure.mu.
	queue     []*call
	isRunning bool

	// These belong to the goroutine.
	group    *group
	version  uint64 // of the row that group equals between steps
	timer    *time.Timer
	reported figures
}

// submit queues calls for a group, and starts its runner.
func (t *tenure) submit(name string, calls ...*call) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.runners == nil {
		return
	}
	r := t.runners[name]
	if r == nil {
		r = &runner{tenure: t, name: name, group: &group{canInvite: t.canInvite}}
		t.runners[name] = r
	}
	r.queue = append(r.queue, calls...)
	if !r.isRunning {
		r.isRunning = true
		t.running.Go(r.run)
	}
}

// withdraw removes a call if it is still queued. Abandoned calls would otherwise pile up behind a slow commit.
func (t *tenure) withdraw(name string, abandoned *call) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.runners[name]; r != nil {
		r.queue = slices.DeleteFunc(r.queue, func(c *call) bool { return c == abandoned })
	}
}

func (r *runner) run() {
	r.stopTimer()
	if r.group.isDue(time.Now().Add(-maxLateness)) {
		r.group.renew()
	}
	for {
		// Expire by the time before the calls are taken. A heartbeat that waits for a slow step has come in time.
		asOf := time.Now()
		r.serveAll(r.takeCalls())
		if r.group.isDue(asOf) {
			r.expire(asOf)
		}
		// This is the first load if no call has started the runner. It also finds a change whose outcome was unknown.
		_ = r.load() // it fails only while a checkpoint is installed, which ends the tenure
		r.report()
		if r.rest() {
			return
		}
	}
}

func (r *runner) takeCalls() []*call {
	r.mu.Lock()
	defer r.mu.Unlock()
	calls := r.queue
	r.queue = nil
	return calls
}

// rest reports whether the goroutine may end. It then sets the timer, or forgets a group that has nothing to time.
func (r *runner) rest() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.runners == nil:
	case len(r.queue) > 0, r.group.isDue(time.Now()):
		return false
	case len(r.group.members.rows)+len(r.group.invited.rows) == 0:
		delete(r.runners, r.name)
	default:
		r.timer = time.AfterFunc(time.Until(r.group.due), func() { r.submit(r.name) })
	}
	r.isRunning = false
	return true
}

func (r *runner) stopTimer() {
	if r.timer != nil {
		r.timer.Stop()
	}
}

// load makes the group equal to its row, unless it is already.
func (r *runner) load() error {
	row, _, err := r.node.Catalog().Consumers.Group(r.name)
	if err != nil || row.Version == r.version {
		return err
	}
	for _, m := range r.group.members.rows {
		m.joining.fail(r.unavailable())
		m.syncing.fail(r.unavailable())
	}
	r.version = row.Version
	r.group.load(row)
	return nil
}

func (r *runner) serveAll(calls []*call) {
	for len(calls) > 0 {
		n, size := 1, calls[0].size
		for n < len(calls) && size+calls[n].size <= stepBytes {
			size += calls[n].size
			n++
		}
		r.serve(calls[:n])
		calls = calls[n:]
	}
}

// serve takes one step for the calls.
func (r *runner) serve(calls []*call) {
	hasChanges, err := r.step(calls)
	switch {
	case err == nil:
	case hasChanges && len(calls) > 1:
		// One call may have met a limit or a full disk. The others must not fail with it.
		r.serve(calls[:len(calls)/2])
		r.serve(calls[len(calls)/2:])
	default:
		for _, c := range calls {
			c.fail(err)
		}
	}
}

func (r *runner) step(calls []*call) (hasChanges bool, err error) {
	if err := r.load(); err != nil {
		return false, err
	}
	for _, c := range calls {
		c.serve(r.group)
	}
	r.group.completeIfJoined()
	r.group.finishBeats(r.node.Catalog())
	change, hasChanges := r.group.change()
	if hasChanges {
		// The size of new targets is known only now.
		if err := checkGroupBytes(r.group.size()); err != nil {
			r.group.undo()
			return true, err
		}
	}
	verdict := machine.Accepted
	if hasChanges {
		verdict, err = r.commit(change)
	} else {
		err = r.confirm() // a deposed leader does not know the group's state (G2)
	}
	if err == nil && verdict == machine.Accepted {
		r.keep()
		return hasChanges, nil
	}
	r.group.undo()
	if verdict == machine.GroupsFull {
		// Renew no session. A refused client that retries would keep alive the dead members that fill the limit.
		return hasChanges, errGroupsFull
	}
	r.group.renew()
	if err == nil {
		err = r.unavailable() // the empty row has just been deleted, or one step has both emptied the group and changed its type
	}
	return hasChanges, err
}

// expire takes the step that removes what was overdue at the given time.
func (r *runner) expire(asOf time.Time) {
	r.group.expire(asOf)
	r.group.completeIfJoined()
	if change, hasChanges := r.group.change(); hasChanges && !r.expel(change) {
		r.group.undo()
		r.group.renew()
		return
	}
	r.keep()
}

// expel reports whether it has committed the change.
func (r *runner) expel(change entry.GroupChange) bool {
	// A leader that is cut off gets no heartbeats. Its entry would stay in its log, and commit if it is elected again (G2).
	if r.confirm() != nil {
		return false
	}
	if verdict, err := r.commit(change); err != nil || verdict != machine.Accepted {
		return false
	}
	r.metrics.expired.Add(float64(len(change.Remove)))
	return true
}

func (r *runner) commit(change entry.GroupChange) (machine.Verdict, error) {
	change.Name = r.name
	change.Version = r.version
	verdict, err := r.node.Change(r.term, change)
	if err != nil || verdict != machine.Accepted {
		return verdict, err
	}
	row, _, err := r.node.Catalog().Consumers.Group(r.name)
	if err == nil {
		r.version = row.Version
	}
	return verdict, err
}

// keep ends a step that has succeeded.
func (r *runner) keep() {
	g := r.group
	if g.cause != "" {
		r.metrics.rebalances.Inc()
		if dropped, ok := r.lines.AllowFrom(rebalanceLines, struct{}{}, r.name); ok {
			r.logger.Info("a Kafka group rebalances", loglimit.WithDropped([]any{"group", r.name, "generation", g.before.Generation, "why", g.cause}, dropped)...)
		}
	}
	g.keep()
}
