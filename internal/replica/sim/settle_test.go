package sim

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica"
)

// settle ends all faults and checks that the cluster recovers: it has a leader and takes produces, and every
// member has all records.
func (w *world) settle() {
	w.net.release()
	w.net.mu.Lock()
	w.net.breaks, w.net.delay = 0, time.Millisecond
	w.net.mu.Unlock()
	w.o.logEvent("", "faults end")
	deadline := time.Now().Add(2 * time.Minute)
	var problem string
	for ; ; time.Sleep(250 * time.Millisecond) {
		if w.o.hasFailed() {
			return
		}
		for _, h := range w.all() {
			h.cpu.set(machineModel{})
			n := w.running(h)
			if n != nil {
				n.disk.full.Store(false)
				n.disk.broken.Store(false)
				n.disk.countdown.Store(0)
				n.disk.thaw()
				n.disk.mu.Lock()
				n.disk.syncTime = h.syncTime
				n.disk.mu.Unlock()
			}
			if n == nil && w.isMember(h.id) {
				h.start()
			}
		}
		problem = w.recoveryProblem()
		if problem == "" {
			break
		}
		if time.Now().After(deadline) {
			w.o.violate("cluster recovers", "two minutes after the last fault: %s", problem)
			return
		}
	}
	w.awaitOnMembers(w.transactionProblem)
	w.checkAllRecords()
	w.awaitOnMembers(func(n *simNode) string {
		n.scrub()
		if w.readAllTopics(n) {
			return ""
		}
		return n.id + " does not serve all records"
	})
	w.drain()
	w.awaitOnMembers(w.storageProblem)
	w.awaitOnMembers(w.compactionProblem)
	w.awaitOnMembers(w.wholeTopicProblem)
}

// awaitOnMembers waits until each member has been free of a problem.
func (w *world) awaitOnMembers(problemOf func(*simNode) string) {
	deadline := time.Now().Add(5 * time.Minute)
	for _, n := range w.up() {
		for ; w.isMember(n.id) && !w.o.hasFailed(); time.Sleep(time.Second) {
			problem := problemOf(n)
			if problem == "" {
				break
			}
			if time.Now().After(deadline) {
				w.o.violate("cluster recovers", "after five minutes without faults: %s", problem)
			}
		}
	}
}

// recoveryProblem returns "" if the cluster has recovered, and otherwise describes the problem.
func (w *world) recoveryProblem() string {
	l := w.leader()
	if l == nil || !l.r.View().IsLeader {
		return "no leader"
	}
	x, err := l.r.Submit(replica.LegacyBatch(1, framed(fmt.Sprintf("end/%d", time.Now().UnixNano())), 0))
	if err != nil {
		return fmt.Sprintf("the leader %s refuses a batch: %v", l.id, err)
	}
	if _, err := waitFor(x, 5*time.Second); err != nil {
		return fmt.Sprintf("the leader %s commits nothing: %v", l.id, err)
	}
	time.Sleep(500 * time.Millisecond)
	want := l.r.Stats()
	voters, others := w.members()
	for _, id := range append(voters, others...) {
		w.mu.Lock()
		n := w.hosts[id].node
		w.mu.Unlock()
		if n == nil {
			return id + " is not up"
		}
		s := n.r.Stats()
		w.o.mu.Lock()
		lowest := w.o.packs.lowest
		w.o.mu.Unlock()
		if s.AppliedIndex != want.AppliedIndex || s.Hash != want.Hash || s.Next != want.Next || s.Lowest != lowest {
			return fmt.Sprintf("%s has applied %d and shows [%d, %d), its leader %s %d and [%d, %d)",
				id, s.AppliedIndex, s.Lowest, s.Next, l.id, want.AppliedIndex, want.Lowest, want.Next)
		}
		if !s.Ready {
			return id + " is not ready"
		}
	}
	return ""
}

// checkAllRecords reads the records in every member's log.
func (w *world) checkAllRecords() {
	// The leader appends by itself too, such as a dead letter, and its followers learn of that a moment later.
	w.awaitOnMembers(func(n *simNode) string {
		w.o.mu.Lock()
		defer w.o.mu.Unlock()
		if shown, all := n.r.Log().Visible(), uint64(len(w.o.content)); shown != all {
			return fmt.Sprintf("%s shows %d records of %d", n.id, shown, all)
		}
		return ""
	})
	voters, others := w.members()
	for _, id := range append(voters, others...) {
		w.mu.Lock()
		n := w.hosts[id].node
		w.mu.Unlock()
		log := n.r.Log()
		for off := log.Lowest(); off < log.Visible(); {
			batches, err := log.Read(off, 1<<16)
			if lowest := log.Lowest(); off < lowest { // a topic's retention age has raised the lowest offset
				off = lowest
				continue
			}
			if err != nil || len(batches) == 0 {
				w.o.violate("committed stays readable", "%s at position %d of [%d, %d): %v", id, off, log.Lowest(), log.Visible(), err)
				return
			}
			w.o.checkRead(n, batches, log.Visible())
			last := batches[len(batches)-1]
			off = last.FirstOffset + uint64(last.Count)
		}
	}
}
