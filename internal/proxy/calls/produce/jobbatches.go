package produce

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/wire/jobbatch"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// queuedJobs is the jobs of a call that travel in one batch.
type queuedJobs struct {
	op       *op
	appender *appender
	from     int // the index of the first of them
	count    int
}

// commitEach is one attempt for jobs that are a group each. It queues all their batches at once, so those fill the
// appender's window in their order. It returns an error only if each job has failed with its whole batch.
func (w *write) commitEach(ctx context.Context, parts []record.Part) ([]*logv1.AddJobResult, error) {
	results := make([]*logv1.AddJobResult, len(parts))
	var firstErr error
	fail := func(jobs []*logv1.AddJobResult, err error) {
		// The batches are visited last to first. As the call's error, a refusal would deny that other jobs may be appended.
		if !isUnknown(firstErr) {
			firstErr = err
		}
		for i := range jobs {
			jobs[i] = &logv1.AddJobResult{Error: jobbatch.ErrorMessage(err)}
		}
	}
	var batches []queuedJobs
	for from := 0; from < len(parts); from += record.MaxParts {
		group := parts[from:min(from+record.MaxParts, len(parts))]
		o := w.newOp(group)
		o.hasOwnOutcomes = true
		if len(group) < len(parts) {
			o.size = o.bytes() + len(group)*partCost + opCost
		}
		a, err := w.svc.queue(w.principal, o, connectionOf(ctx))
		if err != nil {
			w.svc.ops.put(o)
			fail(results[from:], w.svc.refusal(err)) // a later batch would overtake this one
			break
		}
		batches = append(batches, queuedJobs{o, a, from, len(group)})
	}
	var hasOutcome, hasPosition bool
	isWaiting := true
	// Last to first: if the call gives up, no batch may still be sent after an earlier one was withdrawn.
	for _, b := range slices.Backward(batches) {
		jobs := results[b.from:][:b.count]
		isWaiting = isWaiting && w.svc.await(ctx, b.op)
		hasAdvanced, err := w.svc.collect(b.appender, b.op, isWaiting, w.session, w.servedBy)
		hasPosition = hasPosition || hasAdvanced
		if err != nil {
			fail(jobs, err)
			continue
		}
		hasOutcome = true
		for i := range jobs {
			jobs[i] = jobResultOf(b.op.parts[i], 0)
		}
		w.svc.ops.put(b.op)
	}
	if hasPosition {
		w.svc.sessions.SetHeader(ctx, w.session, 0)
	}
	if !hasOutcome {
		return nil, firstErr
	}
	return results, nil
}
