package dispatch

import (
	"bytes"
	"context"
	"slices"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// findRows is how many records of a key one page considers. Most of them may be finished.
const findRows = 4096

// JobQuery selects the unfinished and dead jobs of a key.
type JobQuery struct {
	Key    []byte
	From   record.Offset
	Limit  int          // at least 1
	States []jobs.State // none: all
}

// JobPage is the result of a JobQuery. It may be empty even with More.
type JobPage struct {
	Jobs []Job
	More bool
	Next record.Offset // with More, the From of the next page
}

// Find searches the topic's index, and returns the errors of catalog.OffsetsOfKey too. A deleted key has its jobs until compaction.
// A job behind an open record gives a *catalog.OpenError, since a caller that cancels the key's jobs would miss it.
func (d *Dispatcher) Find(ctx context.Context, name record.Consumer, q JobQuery) (JobPage, error) {
	if len(q.Key) == 0 {
		return JobPage{}, &record.InvalidError{Field: "key", Why: "is empty; give the key of the jobs' records"}
	}
	in, err := d.inspectAny(ctx, name)
	if err != nil {
		return JobPage{}, err
	}
	return pack.Await(ctx, pack.MaxWait, func() (JobPage, error) { return in.findByKey(ctx, &q) })
}

// findByKey is Find. Its page ends before a record that has yet to come from the bucket.
func (in *inspection) findByKey(ctx context.Context, q *JobQuery) (JobPage, error) {
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	if err := memory.WaitBriefly(ctx, in.t.readBytes(in.Topic.Name)); err != nil {
		return JobPage{}, err
	}
	index, err := in.t.topics.Keys.OffsetsOfKey(in.Topic.ID, record.HashKey(q.Key), in.firstJob(q.From), findRows)
	if err != nil {
		return JobPage{}, err
	}
	var list []Job
	read := 0
	for _, offset := range index.Offsets {
		switch {
		case offset >= in.Topic.Next: // the index is newer than the inspection
			return JobPage{Jobs: list}, nil
		case in.table.Get(offset).State == jobs.Finished, in.Topic.Transactions.Open.Has(offset):
			continue
		case len(list) == q.Limit || read >= maxResponseBytes:
			return JobPage{list, true, offset}, nil
		}
		j, err := in.get(offset)
		isOwnPage := pack.IsPending(err) || record.IsLarge(len(j.Record))
		if isOwnPage && read > 0 {
			return JobPage{list, true, offset}, nil
		} else if err != nil {
			return JobPage{}, err
		}
		read += len(j.Record)
		if q.matches(&j) {
			list = append(list, j)
		}
	}
	return JobPage{list, index.More, index.Next}, nil
}

// matches compares the whole key, since the index has only hashes, and the caller may cancel what it finds.
func (q *JobQuery) matches(j *Job) bool {
	hasState := len(q.States) == 0 || slices.Contains(q.States, j.State)
	return hasState && bytes.Equal(record.KeyField(j.Record), q.Key)
}

// firstJob returns the first unfinished or dead job from an offset on, so that a search skips a key's finished history.
func (in *inspection) firstJob(from record.Offset) record.Offset {
	first := max(from, in.Topic.Next)
	for s := range jobs.Finished {
		if j, ok := in.table.First(s, from); ok {
			first = min(first, j.Offset)
		}
	}
	return first
}
