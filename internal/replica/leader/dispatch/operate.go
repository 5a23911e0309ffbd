package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Each call of this file returns how many jobs it has changed. After an error it may have changed some.

// Cancel finishes jobs in any state. An offset beyond the topic gives a *commitlog.OutOfRangeError.
func (d *Dispatcher) Cancel(ctx context.Context, name record.Consumer, offsets []record.Offset) (uint64, error) {
	in, err := d.inspectOffsets(ctx, name, offsets)
	if err != nil {
		return 0, err
	}
	return in.commit(ctx, record.Cancel, offsets)
}

// Redrive makes those of the jobs due that are dead, scheduled or delayed.
func (d *Dispatcher) Redrive(ctx context.Context, name record.Consumer, offsets []record.Offset) (uint64, error) {
	in, err := d.inspectOffsets(ctx, name, offsets)
	if err != nil {
		return 0, err
	}
	var waiting []record.Offset
	for _, offset := range slices.Compact(slices.Sorted(slices.Values(offsets))) {
		if j, err := pack.Await(ctx, pack.MaxWait, func() (Job, error) { return in.get(offset) }); err != nil {
			return 0, err
		} else if j.State == jobs.Dead || j.State == jobs.Scheduled || j.State == jobs.Delayed {
			waiting = append(waiting, offset)
		}
	}
	return in.commit(ctx, record.Redrive, waiting)
}

// RedriveDead makes all dead jobs due.
func (d *Dispatcher) RedriveDead(ctx context.Context, name record.Consumer) (uint64, error) {
	in, err := d.inspect(ctx, name)
	if err != nil {
		return 0, err
	}
	lowest, err := d.topics.Records.Lowest(in.Topic)
	if err != nil {
		return 0, err
	}
	var dead []record.Offset
	// Dead jobs below the lowest offset have lost their records, so no worker could get them.
	for j := range in.table.Rows(jobs.Dead, lowest) {
		dead = append(dead, j.Offset)
	}
	return in.commit(ctx, record.Redrive, dead)
}

func (d *Dispatcher) inspectOffsets(ctx context.Context, name record.Consumer, offsets []record.Offset) (*inspection, error) {
	if err := entry.CheckCount("offsets", len(offsets)); err != nil {
		return nil, err
	}
	in, err := d.inspect(ctx, name)
	if err != nil {
		return nil, err
	}
	if last := slices.Max(offsets); last >= in.Topic.Next {
		return nil, d.topics.Records.OutOfRange(in.Topic, last)
	}
	return in, nil
}

// commit applies an action to jobs, and returns how many marks were accepted.
func (in *inspection) commit(ctx context.Context, a record.Action, offsets []record.Offset) (accepted uint64, _ error) {
	c := in.Consumer
	for chunk := range slices.Chunk(offsets, entry.MaxJobMarks) {
		r, err := in.t.commit(ctx, c.Consumer, c.Epoch, func(r *round) {
			for _, offset := range chunk {
				at := in.now
				switch a {
				case record.Cancel:
					r.noteCancelled(offset, offset+1)
				case record.Purge:
					r.noteCancelled(0, offset)
				case record.Redrive:
					at = r.redriveTime(offset, in.now)
				default:
				}
				// The mark has the epoch of the inspection, not that of the round. So it changes no job after a rewind.
				r.add(record.Mark{Consumer: c.Consumer, Epoch: c.Epoch, Offset: offset, Action: a, JobChange: record.JobChange{Time: at}})
			}
		})
		if err == nil {
			_, err = checkVerdicts(c.Consumer, r.verdicts)
		}
		if err != nil {
			return accepted, err
		}
		accepted += countAccepted(r.verdicts)
	}
	return accepted, nil
}

func countAccepted(verdicts []machine.Verdict) (n uint64) {
	for _, v := range verdicts {
		if v == machine.Accepted {
			n++
		}
	}
	return n
}

// noteCancelled remembers the leases in [from, to), so that their workers learn why they have ended.
func (r *round) noteCancelled(from, to record.Offset) {
	for j, ok := r.table.First(jobs.Leased, from); ok && j.Offset < to; j, ok = r.table.First(jobs.Leased, j.Offset+1) {
		r.cancelled[j.Offset] = r.now.Add(time.Duration(j.Duration) * time.Millisecond)
	}
}

// Purge cancels the unfinished jobs below an offset; nil stands for the topic's end. An offset beyond that gives a
// *commitlog.OutOfRangeError. It spares open records, which become jobs only with their commit.
func (d *Dispatcher) Purge(ctx context.Context, name record.Consumer, before *record.Offset) (uint64, error) {
	in, err := d.inspect(ctx, name)
	if err != nil {
		return 0, err
	}
	end := *cmp.Or(before, &in.Topic.Next)
	if end > in.Topic.Next {
		return 0, d.topics.Records.OutOfRange(in.Topic, end)
	}
	stable := min(end, in.Topic.ReadEnd())
	// An entry drops a limited number of rows (M1). After a rewind no mark is accepted and the inspected table no longer
	// changes, so the loop must end then too.
	for accepted := uint64(1); accepted > 0 && in.Consumer.Jobs.HasBelow(stable, record.Purge); {
		accepted, err = in.commit(ctx, record.Purge, []record.Offset{stable})
		if err != nil {
			return 0, err
		}
	}
	behind := in.betweenOpen(stable, end)
	if err := in.cancelRanges(ctx, behind); err != nil {
		return 0, err
	}
	purged := *in.Consumer
	purged.Jobs = in.table // as it was before
	var count uint64
	for _, r := range append(behind, manifest.Range{To: stable}) {
		count += d.topics.Consumers.CountUnfinished(&in.Topic, &purged, r)
	}
	return count, nil
}

// betweenOpen returns the offsets from the stable one up to end that are not open.
func (in *inspection) betweenOpen(stable, end record.Offset) (ranges []manifest.Range) {
	from := stable
	for open := range in.Topic.Transactions.Open.From(stable) {
		if open.From >= end {
			break
		}
		if from < open.From {
			ranges = append(ranges, manifest.Range{From: from, To: open.From})
		}
		from = open.To
	}
	if from < end {
		ranges = append(ranges, manifest.Range{From: from, To: end})
	}
	return ranges
}

// cancelRanges cancels the unfinished jobs in some ranges. A mark reaches only to the end of its row, and a row may split while
// the mark is in flight. So it leaves a range only when that has no job left.
func (in *inspection) cancelRanges(ctx context.Context, ranges []manifest.Range) error {
	c := in.Consumer
	for {
		for len(ranges) > 0 && !hasUnfinished(c.Jobs, ranges[0]) {
			ranges = ranges[1:]
		}
		if len(ranges) == 0 {
			return nil
		}
		r, err := in.t.commit(ctx, c.Consumer, c.Epoch, func(r *round) { r.cancelRows(c, ranges) })
		if err == nil {
			_, err = checkVerdicts(c.Consumer, r.verdicts)
		}
		if err != nil || countAccepted(r.verdicts) == 0 { // as after a rewind
			return err
		}
	}
}

func hasUnfinished(table *jobs.Table, r manifest.Range) bool {
	_, count := table.Unfinished(r.From, r.To)
	return count > 0
}

// cancelRows adds a Cancel for each row of unfinished jobs that c has in some ranges, as far as an entry has space.
func (r *round) cancelRows(c *machine.Consumer, ranges []manifest.Range) {
	for _, within := range ranges {
		r.noteCancelled(within.From, within.To)
		for state := range jobs.Dead {
			for j, ok := c.Jobs.First(state, within.From); ok && j.Offset < within.To; j, ok = c.Jobs.First(state, min(j.End(), within.To)) {
				if len(r.marks) >= entry.MaxJobMarks {
					return
				}
				change := record.JobChange{End: min(j.End(), within.To)}
				r.add(record.Mark{Consumer: c.Consumer, Epoch: c.Epoch, Offset: j.Offset, Action: record.Cancel, JobChange: change})
			}
		}
	}
}
