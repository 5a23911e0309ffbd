package batcher

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// PendingBatch is a submitted batch that awaits its outcome.
type PendingBatch struct {
	batch     Batch
	submitted time.Time     // when it was submitted
	size      int64         // the bytes that the batch counts against Config.MaxBytes
	term      uint64        // the term in which the batch was checked against the log; 0: it needs no check
	done      chan struct{} // closed once res and err are final
	res       Result
	err       error
}

// Done is closed when the batch is decided.
func (p *PendingBatch) Done() <-chan struct{} { return p.done }

// Result waits for Done and returns the outcome. If the state machine refused the batch, the error is a *GapError,
// *FencedError or *UnknownProducerError, or a *record.InvalidError for a mirrored or sealed topic. A *NotLeaderError
// or ErrDraining also means that the batch was certainly not appended. After ErrOutcomeUnknown it may have been.
func (p *PendingBatch) Result() (Result, error) {
	<-p.done
	return p.res, p.err
}

// Wait is like Result, but returns when ctx ends. That does not cancel the batch.
func (p *PendingBatch) Wait(ctx context.Context) (Result, error) {
	if err := wait.For(ctx, p.done); err != nil {
		return Result{}, err
	}
	return p.res, p.err
}

// decide ends the batch with the state machine's outcome. base is where its
// records begin within the batch they were merged into.
func (p *PendingBatch) decide(o machine.Outcome, base record.Offset, next record.Position) {
	switch o.Verdict {
	case machine.Accepted, machine.Duplicate:
		p.res = Result{FirstOffset: o.Offset + base, Count: p.batch.Count, Duplicate: o.Verdict == machine.Duplicate, Position: next, Marks: o.Marks}
		if o.Parts != nil {
			p.res.FirstOffset, p.res.Parts = 0, partResults(p.batch.Parts, o.Parts, base)
		}
	case machine.Mirrored, machine.Sealed:
		p.err = mirrorRefusal(record.DefaultTopic, o.Verdict)
	case machine.Gap:
		p.err = &GapError{Want: o.Want, Got: p.batch.FirstSeq}
	case machine.Fenced:
		p.err = &FencedError{Epoch: o.Epoch}
	default:
		p.err = &UnknownProducerError{}
	}
	close(p.done)
}

// partResults returns what the outcomes of parts mean for their producer.
func partResults(parts []record.Part, outcomes []machine.PartOutcome, base record.Offset) []PartResult {
	results := make([]PartResult, len(parts))
	for from, group := range record.Groups(parts) {
		to := from + len(group)
		var err error
		for _, o := range outcomes[from:to] {
			switch o.Verdict {
			case machine.Accepted, machine.Duplicate:
			case machine.Repeated: // it was appended, but this node cannot look up its offset
				err = ErrOutcomeUnknown
			case machine.Mirrored, machine.Sealed:
				err = mirrorRefusal(parts[o.Cause].Topic, o.Verdict)
			case machine.Moved, machine.NotDelivered, machine.AlreadyDone, machine.Stale:
				err = &dispatch.RefusedError{Consumer: parts[from].Done.Consumer, Verdict: o.Verdict}
			default:
				err = &TopicError{Topic: parts[o.Cause].Topic, Verdict: o.Verdict, Part: o.Cause, Expected: parts[o.Cause].Expected, Next: o.Offset}
			}
		}
		for i := from; i < to; i++ {
			if results[i].Err = err; err == nil {
				results[i] = PartResult{Offset: outcomes[i].Offset + base, Duplicate: outcomes[i].Verdict == machine.Duplicate, Resent: outcomes[i].Resent}
			}
		}
	}
	return results
}

func (p *PendingBatch) fail(err error) {
	p.err = err
	close(p.done)
}
