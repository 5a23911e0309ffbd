package dispatch

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Action is what a worker asks the leader to do with its records.
type Action uint8

// The actions.
const (
	Done Action = iota
	Retry
	GiveUp
	Extend
)

// Ack is a worker's answer for records that it has received.
type Ack struct {
	Receipts []string
	Action   Action
	Delay    time.Duration // applies to Retry
	Reason   string        // applies to Retry and GiveUp
}

// The values of record.HeaderDeadCause.
const (
	causeGivenUp = "given-up"
	causeFailed  = "failed"
	causeLease   = "lease-ended"
)

// maxReasonBytes is how many bytes of a reason a dead letter keeps. The largest record still fits in a batch when a
// reason of this length is added.
const maxReasonBytes = 1024

// Ack carries out a worker's answer, and returns machine.Accepted, AlreadyDone or Stale for each receipt. For Extend
// it also returns the duration of the new lease; a record whose lease had more time left keeps that lease. After an
// error the action may have taken effect for some receipts; repeating the call does no harm.
func (d *Dispatcher) Ack(ctx context.Context, name record.Consumer, a Ack) (verdicts []machine.Verdict, lease time.Duration, err error) {
	if err := checkDuration("delay_ms", a.Delay, record.MaxLease); err != nil {
		return nil, 0, err
	}
	if a.Action == Done {
		f := Finish{Queue: name, Receipts: a.Receipts}
		d.Finish(ctx, "", &f)
		return f.Verdicts, 0, f.Err
	}
	marks, err := d.parse(ctx, name, "receipts", a.Receipts...)
	if err == nil {
		verdicts, lease, err = d.ackAttempts(ctx, marks, &a)
	}
	verdicts, err = checkVerdicts(name, verdicts, err)
	return verdicts, lease, err
}

// checkVerdicts returns the verdicts if err is nil and each is Accepted, AlreadyDone or Stale. Otherwise it returns
// err, or the first other verdict as an error.
func checkVerdicts(name record.Consumer, verdicts []machine.Verdict, err error) ([]machine.Verdict, error) {
	if err != nil {
		return nil, err
	}
	for _, v := range verdicts {
		if v != machine.Accepted && v != machine.AlreadyDone && v != machine.Stale {
			return nil, refusal(name, v)
		}
	}
	return verdicts, nil
}

// ackAttempts carries out Retry, GiveUp and Extend, which are valid only for a record's current delivery attempt.
func (d *Dispatcher) ackAttempts(ctx context.Context, marks []record.Mark, a *Ack) (_ []machine.Verdict, lease time.Duration, _ error) {
	t, err := d.confirmLeadership(ctx, marks[0].Consumer)
	if err != nil {
		return nil, 0, err
	}
	r, verdicts, err := t.claim(marks, a)
	if err != nil {
		return nil, 0, err
	}
	if a.Action == Extend {
		return verdicts, r.Consumer.Lease, nil
	}
	var current []record.Mark
	for i, v := range verdicts {
		if v == machine.Accepted {
			current = append(current, marks[i])
		}
	}
	cause := causeFailed
	if a.Action == GiveUp {
		cause = causeGivenUp
	}
	ended, err := t.endAttempts(ctx, &r, current, cause, a.Reason)
	for i, v := range verdicts {
		if err == nil && v == machine.Accepted {
			verdicts[i], ended = ended[0], ended[1:]
		}
	}
	return verdicts, 0, err
}

// claim sets the action of each mark according to the Ack, and returns a verdict for each. If a mark is for its
// record's current attempt, claim renews the lease, for the duration in the returned ConsumerView. A receipt from an
// earlier leader stays current until this leader delivers the record.
func (t *term) claim(marks []record.Mark, a *Ack) (catalog.ConsumerView, []machine.Verdict, error) {
	q, now := t.queue(marks[0].Consumer), time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	r, err := q.refresh(t, marks[0].Consumer, marks[0].Epoch)
	if err != nil {
		return r, nil, err
	}
	verdicts := make([]machine.Verdict, len(marks))
	for i := range marks {
		m := &marks[i]
		if m.Action = record.Retry; a.Action == GiveUp {
			m.Action = record.GiveUp
		}
		if verdicts[i] = r.Consumer.Judge(m, r.Topic.Next); verdicts[i] != machine.Accepted {
			continue
		}
		switch s := q.find(&r, m.Offset); {
		case m.Term == 0, s.term != 0 && s.term != m.Term, s.ending && a.Action == Extend:
			verdicts[i] = machine.Stale
		default:
			if until := now.Add(r.Consumer.Lease); a.Action != Extend || until.After(s.until) { // the queue's lease may have been shortened
				s.until = until
			}
			s.term, s.ending = m.Term, a.Action != Extend
			if a.Action == Retry && a.Delay > 0 {
				s.pendingDue = now.Add(a.Delay)
				m.Due = dueOf(s.pendingDue)
			}
		}
	}
	return r, verdicts, nil
}

// endAttempts commits marks that end attempts, and returns their verdicts. A record that is given up, or fails its last
// attempt, becomes a dead letter in the entry of its mark.
func (t *term) endAttempts(ctx context.Context, r *catalog.ConsumerView, marks []record.Mark, cause, reason string) ([]machine.Verdict, error) {
	proposals := make([]Proposal, len(marks))
	isDead := func(m *record.Mark) bool {
		return m.Action == record.GiveUp || m.Action == record.Retry && m.Attempt >= r.Consumer.MaxAttempts
	}
	var err error
	for i := 0; i < len(marks) && err == nil; i++ { // plain marks first: a full disk refuses only dead letters
		if !isDead(&marks[i]) {
			proposals[i], err = t.raft.Mark(marks[i])
		}
	}
	var readErr error // an unreadable record does not keep the other marks from being proposed
	for i := 0; i < len(marks) && err == nil; i++ {
		if !isDead(&marks[i]) {
			continue
		}
		rec, failure := t.queue(marks[i].Consumer).read(t.topics, r.Topic, marks[i].Offset)
		switch lowest, gone := lostToRetention(failure); {
		case gone:
			proposals[i], err = t.raft.Mark(skipTo(r, lowest))
			proposals[i] = asAlreadyDone(proposals[i])
		case failure != nil:
			readErr = failure
		default:
			proposals[i], err = t.raft.Append(deadLetter(rec, marks[i], cause, reason))
		}
	}
	verdicts := make([]machine.Verdict, 0, len(marks))
	for _, applied := range proposals {
		if applied != nil {
			v, err := applied(ctx)
			if err != nil {
				return nil, err
			}
			verdicts = append(verdicts, v...)
		}
	}
	return verdicts, cmp.Or(err, readErr)
}

// asAlreadyDone returns a Proposal that reports AlreadyDone in place of Accepted. Otherwise a worker would believe
// that its record became a dead letter, although retention has deleted it. It returns nil for nil.
func asAlreadyDone(p Proposal) Proposal {
	if p == nil {
		return nil
	}
	return func(ctx context.Context) ([]machine.Verdict, error) {
		verdicts, err := p(ctx)
		if err == nil && verdicts[0] == machine.Accepted {
			return []machine.Verdict{machine.AlreadyDone}, nil
		}
		return verdicts, err
	}
}

// deadLetter returns the part that appends rec to the dead letters, and gives up the attempt of m.
func deadLetter(rec []byte, m record.Mark, cause, reason string) record.Part {
	rec = record.WithoutHeaders(record.WithoutHeaders(rec, record.HeaderDeadPrefix), record.HeaderOnlyQueue)
	rec = record.AppendHeader(rec, record.HeaderDeadQueue, m.Name)
	rec = record.AppendHeader(rec, record.HeaderDeadOffset, strconv.FormatUint(uint64(m.Offset), 10))
	rec = record.AppendHeader(rec, record.HeaderDeadAttempts, strconv.Itoa(int(m.Attempt)))
	rec = record.AppendHeader(rec, record.HeaderDeadCause, cause)
	if reason != "" {
		rec = record.AppendHeader(rec, record.HeaderDeadReason, strings.ToValidUTF8(reason[:min(len(reason), maxReasonBytes)], ""))
	}
	m.Action, m.Due = record.GiveUp, 0
	return record.Part{Topic: m.Topic + record.DeadSuffix, Count: 1, Records: record.AppendToBatch(nil, rec), Done: &m}
}

// skipTo returns the mark that finishes the records of a queue below lowest.
func skipTo(r *catalog.ConsumerView, lowest record.Offset) record.Mark {
	return record.Mark{Consumer: r.Consumer.Consumer, Epoch: r.Consumer.Epoch, Offset: lowest, Action: record.Skip}
}
