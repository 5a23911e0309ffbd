package dispatch

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Finish is a worker's report that records are done, and the response to it.
type Finish struct {
	Queue           record.Consumer
	Receipts        []string
	Next            int    // how many further records the worker wants
	Worker, Process string // optional

	Verdicts   []machine.Verdict // as Ack returns them
	Deliveries []Delivery
	Err        error

	marks []record.Mark
	round *round
	first int // the index of its marks in the round
	rc    *receiver
	pick  *pick
}

// Finish commits the receipts of several workers at once, leases further records to them without waiting, and sets
// each response. It skips a Finish whose Err is set. If it has leased any record, it returns the position up to which
// the leader's log is readable.
func (d *Dispatcher) Finish(ctx context.Context, principal string, all ...*Finish) (position record.Position) {
	g := finishGroup{bytesLeft: maxAnswerBytes}
	var valid []*Finish
	for _, f := range all {
		if f.Err == nil {
			f.Err = g.prepare(ctx, d, principal, f)
			if f.Err == nil {
				valid = append(valid, f)
			}
		}
	}
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	if !slices.ContainsFunc(valid, func(f *Finish) bool { return f.rc != nil }) || !memory.Try(readBytes) {
		g.bytesLeft = 0 // an ack never waits for memory
	}
	reserved := g.bytesLeft
	for rest := valid; len(rest) > 0; {
		rest = g.propose(rest)
	}
	memory.Set(reserved - g.bytesLeft)
	var err error
	for i, f := range valid {
		if f.round != nil && (i == 0 || f.round != valid[i-1].round) {
			err = f.round.await(ctx)
		}
		f.Err = cmp.Or(f.Err, err)
		if f.Err == nil {
			f.Verdicts, f.Err = checkVerdicts(f.Queue, f.round.verdicts[f.first:][:len(f.marks)])
		}
	}
	again := slices.DeleteFunc(slices.Clone(valid), func(f *Finish) bool { return f.Err != nil || f.pick != nil || f.rc == nil })
	if len(again) > 0 && g.bytesLeft > 0 && memory.Try(readBytes) {
		g.pickAfterCommit(ctx, again)
	}
	for _, f := range valid {
		if f.Err == nil && f.pick != nil && f.pick.handOut(ctx) == nil {
			f.Deliveries = f.pick.deliveries
			position = max(position, f.pick.Topic.Position)
		}
	}
	for _, marks := range g.expired {
		_, _ = g.t.endAttempts(ctx, marks, causeLease, "") // as in receiver.takeOnce
	}
	return position
}

// finishGroup is the state of one call of Finish.
type finishGroup struct {
	t         *term
	bytesLeft int
	expired   [][]record.Mark
}

func (g *finishGroup) prepare(ctx context.Context, d *Dispatcher, principal string, f *Finish) (err error) {
	ask := ReceiveRequest{Worker: f.Worker, Process: f.Process, Max: f.Next}
	if err := ask.check("next_records"); err != nil {
		return err
	}
	f.marks, err = parseTokens(f.Queue, "receipts", f.Receipts...)
	if err != nil {
		return err
	}
	g.t = cmp.Or(g.t, d.current.Load())
	if g.t == nil {
		g.t, err = d.confirmLeadership(ctx, f.Queue)
		if err != nil {
			return err
		}
	}
	if f.Next > 0 {
		f.rc = g.t.newReceiver(principal, f.Queue, f.marks[0].Epoch, &ask)
	}
	return nil
}

// propose puts the first Finish in a round, with those after it that fit. It returns the others. The Done marks and the next
// leases share the round, so a worker waits for one commit per job.
func (g *finishGroup) propose(all []*Finish) (rest []*Finish) {
	first, n := all[0], 1
	r, err := g.t.propose(first.Queue, first.marks[0].Epoch, func(r *round) {
		for g.add(r, first); n < len(all) && all[n].Queue == first.Queue && r.hasSpace(len(all[n].marks)+all[n].Next+1); n++ {
			g.add(r, all[n])
		}
	})
	if _, ok := errors.AsType[*RefusedError](err); ok {
		// This node may be a deposed leader that does not know the queue, so the log decides.
		r = &round{t: g.t, q: new(queue), epochState: new(epochState), marks: first.marks}
		err = r.submit()
	}
	for _, f := range all[:n] {
		f.Err = cmp.Or(f.Err, err)
		if err == nil {
			f.round = r
		}
	}
	return all[n:]
}

func (g *finishGroup) add(r *round, f *Finish) {
	f.Err = r.resolve(f.marks)
	if f.Err != nil {
		return
	}
	f.first = len(r.marks)
	for _, m := range f.marks {
		r.add(m)
		if l := r.leases[m.Offset]; l != nil && l.number == m.Term && m.Epoch == r.epoch && !l.isFinishing {
			l.isFinishing = true
			r.finishing++
			if f.rc != nil && r.Consumer.ByKey {
				if next := r.table.Successor(r.table.Get(m.Offset).Key); next != nil && next.Expiries == 0 && next.Time == 0 {
					f.rc.successors = append(f.rc.successors, next)
				}
			}
		}
	}
	if f.rc != nil && g.bytesLeft > 0 && record.IsSameConsumer(f.rc.epoch, r.epoch) {
		g.pick(r, f)
	}
}

func (g *finishGroup) pick(r *round, f *Finish) {
	if !r.Consumer.Paused {
		if expired := r.review(); expired != nil {
			g.expired = append(g.expired, expired)
		}
	}
	r.q.dismiss(f.rc.worker)
	f.rc.maxBytes = g.bytesLeft
	marks := len(r.marks)
	f.pick = r.pick(f.rc)
	g.bytesLeft -= f.pick.bytes
	if len(f.pick.deliveries) == 0 && len(r.marks) > marks {
		f.pick, f.rc.successors = nil, nil // the jobs that it has put aside may be free after the commit
	}
}

// pickAfterCommit leases jobs that had to wait for the Done marks. After a failure the worker gets none, and its Receive
// reports why.
func (g *finishGroup) pickAfterCommit(ctx context.Context, all []*Finish) {
	for _, f := range all {
		var err error
		f.round, err = g.t.propose(f.Queue, f.rc.epoch, func(r *round) { g.pick(r, f) })
		if err != nil {
			f.round = nil
		}
	}
	for _, f := range all {
		if f.round == nil || f.round.await(ctx) != nil {
			f.pick = nil
		}
	}
}
