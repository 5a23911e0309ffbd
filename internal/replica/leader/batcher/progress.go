package batcher

import (
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Progress moves consumers or a transaction on, and appends no record. It shares entries with batches, in the order
// in which both were submitted. It has no producer, no parts and no request id, so the state machine alone judges it.
type Progress struct {
	// Only one of these is set.
	marks   []record.Mark
	offsets *entry.GroupCommit
	call    *entry.TransactionCall
}

// Marks returns the progress of cursors and queues, such as commits, leases and acks. Result.Marks has a verdict for each.
func Marks(marks ...record.Mark) Progress { return Progress{marks: marks} }

// GroupCommit returns the commit of a Kafka group. Result.Marks has a verdict for each offset.
func GroupCommit(c *entry.GroupCommit) Progress { return Progress{offsets: c} }

// TransactionCall returns a call about a transaction. Result.Call has its verdict.
func TransactionCall(c *entry.TransactionCall) Progress { return Progress{call: c} }

// Check refuses progress that nodes could not apply. A malformed mark in a committed entry would stop every node.
func (p Progress) Check() error {
	switch {
	case p.call != nil:
		return p.call.Check()
	case p.offsets != nil:
		return p.offsets.Check()
	}
	return entry.CheckMarks(p.marks...)
}

// Size returns at least the bytes that p takes in an entry.
func (p Progress) Size() int {
	return (&entry.Batch{Marks: p.marks, Offsets: p.offsets, Call: p.call}).Size()
}

// appendTo appends p to an entry, as one batch.
func (p Progress) appendTo(out []byte) []byte {
	switch {
	case p.call != nil:
		return entry.AppendTransactionCall(out, p.call)
	case p.offsets != nil:
		return entry.AppendGroupCommit(out, p.offsets)
	}
	return entry.AppendMarks(out, p.marks...)
}

// isProgress reports whether p waits for a Progress. Its batch is empty then.
func (p *PendingBatch) isProgress() bool {
	return p.progress.marks != nil || p.progress.offsets != nil || p.progress.call != nil
}

// SubmitProgress queues progress that has passed Check. It never waits. After an error it has queued nothing.
func (b *Batcher) SubmitProgress(progress Progress) (*PendingBatch, error) {
	p := &PendingBatch{batcher: b, progress: progress, submitted: time.Now(), size: int64(progress.Size())}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.checkQueue(p); err != nil {
		return nil, err
	}
	b.enqueue(p)
	return p, nil
}
