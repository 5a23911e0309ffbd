package commitlog

import (
	"context"
	"errors"
)

// This file has the methods of Log that delegate to the offset index.

// Publish makes batches readable, in offset order: it extends the offset index,
// moves Visible, and wakes the callers of Wait. It skips batches below Visible, since
// a replay repeats them. A gap is an *OffsetGapError and changes nothing. Publish
// syncs nothing. On a full disk it keeps the batches in memory until there is space.
func (l *Log) Publish(batches []Applied) error {
	applied, err := l.offsets.publish(batches)
	if err != nil {
		return l.disk.report(err)
	}
	l.SetCommitted(applied)
	return nil
}

// Rewind drops the offset index from the given offset on. The caller has restored the state machine to a
// checkpoint that ends there, and will publish the rest again. It calls Rewind once after Open, before
// anything is served. An *OffsetGapError means that the index is corrupt and does not reach that offset, or that no
// batch begins there. The caller then has to restore an earlier checkpoint.
func (l *Log) Rewind(next uint64) error {
	applied, err := l.offsets.rewind(next)
	if err != nil {
		return l.disk.report(err)
	}
	l.SetCommitted(applied)
	return nil
}

// Applied returns the index of an entry that the state machine has certainly applied: the entry of the newest batch
// that was published, or that Rewind kept.
func (l *Log) Applied() uint64 { return l.offsets.lastApplied() }

// SyncOffsets makes the offset index durable as far as it is published. Every checkpoint needs that. Publish
// may be called meanwhile. A *NoSpaceError means that a part of the index is only in memory.
func (l *Log) SyncOffsets() error { return l.disk.report(l.offsets.sync()) }

// Wait blocks until the record at off is readable, the log closes or fails, or ctx ends. If ctx ends, it returns
// context.Cause(ctx).
func (l *Log) Wait(ctx context.Context, off uint64) error { return l.offsets.wait(ctx, off) }

// Visible returns the offset that the next record gets. All readable offsets are
// below it.
func (l *Log) Visible() uint64 { return l.offsets.nextOffset() }

// Lowest returns the lowest readable offset.
func (l *Log) Lowest() uint64 { return l.offsets.lowestOffset() }

// SetLowest raises the lowest readable offset to off. It never lowers it.
func (l *Log) SetLowest(off uint64) { l.offsets.raiseLowest(off) }

// OffsetAt returns the lowest readable offset whose batch has a timestamp at or
// after unixNano, and Visible if there is none. Where the index is corrupt, the offset may be lower.
func (l *Log) OffsetAt(unixNano int64) uint64 {
	off, _ := l.offsets.findTime(unixNano)
	return off
}

// FindTime is OffsetAt for a caller that needs the exact offset. A corrupt index causes a *CorruptError.
func (l *Log) FindTime(unixNano int64) (uint64, error) {
	for {
		off, err := l.offsets.findTime(unixNano)
		if !errors.Is(err, errReplaced) {
			return off, err
		}
		if err := l.check(); err != nil {
			return 0, err
		}
	}
}

// TimeAt returns the timestamp of the batch that holds off. ok is false if off is not
// readable.
func (l *Log) TimeAt(off uint64) (unixNano int64, ok bool) {
	found, err := l.offsets.find(off, 1, nil)
	if err != nil || len(found) == 0 {
		return 0, false
	}
	return found[0].Timestamp, true
}

// DamagedOffsets returns the files of the offset index known to be corrupt, in offset order.
func (l *Log) DamagedOffsets() []OffsetDamage { return l.offsets.corruption() }

// RepairOffsets durably rewrites the sealed file of the offset index that begins at the given offset. The caller
// passes the file's batches as they were published before; it gets them by replaying from a checkpoint at or below
// that offset. If they do not match the file exactly, RepairOffsets returns an *OffsetGapError and changes nothing.
// Reads continue meanwhile. If the file begins below the log's start, the offset and the batches may begin at the
// start instead, as OffsetDamage.First does.
func (l *Log) RepairOffsets(first uint64, batches []Applied) error {
	return l.disk.report(l.offsets.repair(first, batches))
}
