package batcher

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// PendingBatch is a submitted Batch or Progress that awaits its outcome.
type PendingBatch struct {
	batcher   *Batcher
	batch     Batch
	progress  Progress
	requests  []request     // immutable once the batch is queued
	lookups   []lookup      // by part; nil: the batch has no condition on a key
	submitted time.Time     // when it was submitted
	size      int64         // the bytes that the batch counts against Config.MaxBytes
	isLarge   bool          // its records exceed entry.MaxBatchBytes, as only those of a Kafka client or a dead letter can
	term      uint64        // the term in which the batch was checked against the log; 0: it needs no check
	done      chan struct{} // its entry's; closed once res and err have the machine's verdict
	verified  sync.Once     // makes res and err final
	res       Result
	err       error
	outcomes  []machine.PartOutcome // the verdicts behind res.Parts
	onePart   [1]PartResult         // saves most batches an allocation for res.Parts

	payload    []byte          // its own entry, from copyRecords until it is queued
	saved      int64           // the bytes of size that compression keeps out of the entry
	pieceBytes int             // see Batch.pieceBytes
	unlocated  []unlocatedPart // verify completes their results
}

// Done is closed when the batch is decided.
func (p *PendingBatch) Done() <-chan struct{} { return p.done }

// Result waits for Done and returns the outcome. After apierr.OutcomeUnknown the batch may have been appended. The state
// machine refuses it with apierr.SequenceGap, Fenced or UnknownProducer, and a legacy batch also with the error of its
// part. The error of Config.NotLeader and apierr.Draining also mean that it was certainly not appended.
func (p *PendingBatch) Result() (Result, error) {
	<-p.done
	p.verified.Do(p.verify)
	return p.res, p.err
}

// verify locates duplicates and compares them with their originals. It may read the log or
// wait for a Substitute, so it runs on the caller's goroutine.
func (p *PendingBatch) verify() {
	if p.err != nil {
		return
	}
	p.locateSpread()
	for at, group := range record.Groups(p.batch.Parts) {
		err := p.batcher.checkDuplicate(p, at, group)
		if p.batch.Legacy {
			// The response to a legacy batch has no parts. An error only in the part would be taken for an acknowledgement.
			p.err = err
		}
		for i := at; i < at+len(group); i++ {
			p.res.Parts[i].Err = err
			p.res.Duplicate = p.res.Duplicate || p.res.Parts[i].Duplicate
		}
	}
	p.runSubstitutes()
}

// Wait is like Result, but returns when ctx ends. That does not cancel the batch.
func (p *PendingBatch) Wait(ctx context.Context) (Result, error) {
	if err := wait.For(ctx, p.done); err != nil {
		return Result{}, err
	}
	return p.Result()
}

// decide records the state machine's outcome. base is where its
// records begin within the batch they were merged into.
func (p *PendingBatch) decide(o machine.Outcome, base record.Offset, next record.Position) {
	switch o.Verdict {
	case machine.Accepted, machine.Duplicate:
		p.res = Result{Count: p.batch.Count, Duplicate: o.Verdict == machine.Duplicate, Position: next, Marks: o.Marks, Call: o.Call}
		if o.Parts != nil {
			p.outcomes = o.Parts
			p.res.Parts = p.partResults(o.Parts, base)
			p.res.FirstOffset = p.res.Parts[0].Offset
		}
	case machine.Mirrored, machine.Sealed:
		p.err = mirrorRefusal(record.DefaultTopic, o.Verdict)
	case machine.TopicFull:
		p.err = Refusal(record.DefaultTopic, o.Verdict)
	case machine.Gap:
		p.err = apierr.SequenceGap{Want: o.Want, Got: p.batch.FirstSeq}
	case machine.Fenced:
		p.err = apierr.Fenced{Epoch: o.Epoch}
	default:
		p.err = apierr.UnknownProducer{}
	}
}

// partResults returns what the outcomes of parts mean for their producer.
func (p *PendingBatch) partResults(outcomes []machine.PartOutcome, base record.Offset) []PartResult {
	parts := p.batch.Parts
	results := p.onePart[:]
	if len(parts) > 1 {
		results = make([]PartResult, len(parts))
	}
	for from, group := range record.Groups(parts) {
		to := from + len(group)
		var err error
		for i := from; i < to; i++ {
			o := outcomes[i]
			if o.Spread != nil {
				results[i] = p.spreadResult(from, to, i, o, base)
				err = cmp.Or(err, results[i].Err)
				continue
			}
			switch o.Verdict {
			case machine.Accepted, machine.Duplicate:
				results[i] = PartResult{Offset: o.Offset + base, Duplicate: o.Verdict == machine.Duplicate, Resent: o.Resent}
				if k := parts[i].Kafka; k != nil {
					results[i].AppendTime = k.AppendTime
				}
			case machine.Repeated:
				// The part was appended, but this node cannot look up its offset. After a refusal the client would append it
				// again.
				err = apierr.OutcomeUnknown{}
			case machine.Mirrored, machine.Sealed:
				err = mirrorRefusal(parts[o.Cause].Topic, o.Verdict)
			case machine.KeyConflict, machine.LookupOutdated:
				err = p.conditionError(o)
			case machine.Gap:
				err = apierr.SequenceGap{Want: uint64(o.Want), Got: uint64(parts[from].Kafka.Sequence)}
			case machine.Fenced:
				err = apierr.Fenced{Epoch: o.Want}
			case machine.NullKey:
				err = &record.InvalidError{Field: "key", Why: fmt.Sprintf("it is null, but topic %q is compacted; give each record a key", parts[from].Topic)}
			case machine.OtherRecords:
				err = apierr.RequestIDReused{Offset: uint64(o.Offset)}
			case machine.Moved, machine.NotDelivered, machine.AlreadyDone, machine.Stale, machine.GroupNotEmpty:
				err = &dispatch.RefusedError{Consumer: parts[from].Done.Consumer, Verdict: o.Verdict}
			default:
				cause := &parts[o.Cause]
				err = cmp.Or[error](p.batch.Refusal(from), &TopicError{
					Topic: cause.Topic, Verdict: o.Verdict, Part: o.Cause, Expected: cause.Expected, Next: o.Offset,
					ExpectsKeyOffset: cause.If != nil && cause.If.Expect == record.ExpectOffset,
				})
			}
		}
		for i := from; i < to && err != nil; i++ {
			results[i] = PartResult{Err: err}
		}
	}
	return results
}
