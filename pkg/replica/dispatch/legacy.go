package dispatch

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Format 2 replicates only which records of a queue's window are open, with their failures. There the leader keeps a job table
// of its own. It applies leases only to that table, proposes the marks of format 2 for the rest, and lets the table follow
// their effects.

// legacyQueue is the further state of a queue in format 2.
type legacyQueue struct {
	followed *machine.Consumer             // the replicated state that the table was last updated to
	failures map[record.Offset]record.Mark // the proposed failures, with the details that format 2 drops
}

func newLegacyQueue() *legacyQueue {
	return &legacyQueue{failures: make(map[record.Offset]record.Mark)}
}

func (r *round) legacyRules() *jobs.Rules {
	return &jobs.Rules{QueueConfig: r.Consumer.QueueConfig, Quota: jobs.Quota{Limit: math.MaxInt32}, End: r.Topic.Next, AnyOrder: true}
}

// isLocal reports whether format 2 has no mark for an action.
func isLocal(a record.Action) bool { return a >= record.Lease && a <= record.Release }

func legacyMark(m record.Mark) record.Mark {
	switch m.Action {
	case record.Cancel:
		m.Action = record.Done
	case record.Bury:
		m.Action = record.GiveUp
	case record.Fail:
		m.Action = record.Retry
		if m.Time != 0 {
			m.Due = uint32(m.Time/1000 + 1)
		}
	default:
	}
	m.JobChange = record.JobChange{}
	return m
}

func (r *round) submitLegacy() (_ Proposal, err error) {
	var applied Proposal
	var logged []record.Mark
	for _, m := range r.marks {
		if m.Action == record.Fail {
			r.legacy.failures[m.Offset] = m
		}
		if !isLocal(m.Action) {
			logged = append(logged, legacyMark(m))
		}
	}
	if logged != nil {
		applied, err = r.t.raft.Mark(logged...)
		if err != nil {
			return nil, err
		}
	}
	verdicts := make([]machine.Verdict, len(r.marks))
	for i := range r.marks {
		if isLocal(r.marks[i].Action) {
			verdicts[i] = machine.VerdictOf(r.table.Apply(&r.marks[i], r.legacyRules()).Verdict)
		}
	}
	return func(ctx context.Context) ([]machine.Verdict, error) {
		if applied == nil {
			return verdicts, nil
		}
		rest, err := applied(ctx)
		if err != nil {
			return nil, err
		}
		for i := range r.marks {
			if !isLocal(r.marks[i].Action) {
				verdicts[i], rest = rest[0], rest[1:]
			}
		}
		return verdicts, nil
	}, nil
}

// followLegacy updates the leader's table to the replicated state.
func (r *round) followLegacy() {
	c := r.Consumer
	if c.Jobs != nil {
		r.leaveLegacy()
		return
	}
	if r.legacy.followed == c {
		return
	}
	endsWait := r.legacy.followed != nil && r.legacy.followed.ByKey && !c.ByKey
	r.legacy.followed = c
	for _, j := range slices.Collect(r.table.All) {
		for offset := j.Offset; offset < j.End(); offset++ {
			var m record.Mark
			switch o, isOpen := c.Find(offset); {
			case !isOpen:
				m = r.mark(record.Cancel, offset)
			case o.Failures > j.Failures:
				m = r.legacy.failures[offset]
				if m.Attempt != j.Attempt() || legacyMark(m).Due != o.Due { // another mark has won
					m = record.Mark{Offset: offset, Attempt: j.Attempt(), Due: o.Due}
				}
				m.Action = record.Retry
			case endsWait && j.State == jobs.Delayed && j.Lease == 0 && int64(o.Due) <= r.guarded.Now.Unix():
				m = r.mark(record.Redrive, offset)
			default:
				continue
			}
			r.table.Apply(&m, r.legacyRules())
			delete(r.legacy.failures, offset)
		}
	}
	r.table.Replace(c.OpenPage(r.table.Summary().Next))
}

// leaveLegacy proposes the leader's own leases after the switch to format 3, ahead of any new one. If that fails, they are
// like those of a former leader.
func (r *round) leaveLegacy() {
	leased := slices.Collect(r.table.Rows(jobs.Leased, 0))
	r.table = r.Consumer.Jobs
	r.legacy = nil
	r.nextFresh = 0
	for chunk := range slices.Chunk(leased, entry.MaxJobMarks) {
		adoption := *r
		for _, j := range chunk {
			m := r.mark(record.Adopt, j.Offset)
			m.Attempt = j.Attempt()
			m.Term = j.Lease
			m.JobChange = record.JobChange{Time: j.Time, Key: j.Key, Worker: j.Worker, Process: j.Process, Duration: j.Duration}
			adoption.add(m)
		}
		if adoption.submit() == nil {
			go func() { _ = adoption.await(context.Background()) }() // a proposal ends with its Raft at the latest
		}
	}
}

// adopt returns the lease for a receipt from a leader of format 2, or nil. Such a receipt counts until the job is leased again.
func (r *round) adopt(m record.Mark) *lease {
	if l := r.leases[m.Offset]; r.pending[m.Offset] > 0 {
		if l != nil && l.number == m.Term {
			return l
		}
		return nil
	}
	if r.legacy == nil && m.Offset >= r.Consumer.WindowEnd {
		return nil // a receipt from before a rewind gets here if its record is deleted
	}
	m.Action = record.Adopt
	if m.Term == 0 || r.table.Judge(&m, r.rules()) != jobs.Accepted {
		return nil
	}
	rec, err := r.q.read(r.t.topics, r.Topic, m.Offset)
	if _, gone := lostToRetention(err); err != nil && !gone { // only a deleted record holds no key
		return nil
	}
	m.Key, m.Time = keyOf(rec.data), r.millis()
	l := &lease{number: m.Term}
	r.setLease(m.Offset, l)
	r.add(m)
	return l
}

// formerLeasesEnd returns when the leases are over that earlier leaders have granted in format 2.
func (r *round) formerLeasesEnd() record.Millis {
	if r.Consumer.Term >= r.t.number {
		return 0
	}
	return max(r.dueAt(r.t.began.Add(r.Consumer.Lease)), record.DueAt(time.Unix(0, r.Consumer.LeasedUntil)))
}

// dropDefaults removes the settings of format 3 from a change if they have their defaults. So a program that sends a queue's
// settings back does not switch the format.
func dropDefaults(c *entry.ConsumerChange) {
	if old := (record.QueueConfig{}).With(c.QueueConfig, entry.LegacyQueueFields); old.Effective() == c.Effective() {
		c.QueueConfig = old
		c.Fields = c.Fields & entry.LegacyQueueFields
	}
}
