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

	// IsWhole selects all partitions of a bare topic. FromPartition is then that of From, as in JobsOfAll.
	IsWhole       bool
	FromPartition *uint32
}

// JobPage is the result of a JobQuery. It may be empty even with More.
type JobPage struct {
	Jobs []Job
	More bool
	// With More, these are the From and the FromPartition of the next page. Next is above 0, since a request without an
	// offset and a partition gets the first page.
	Next          record.Offset
	NextPartition uint32
}

// keySearch fills one page from one partition after the other.
type keySearch struct {
	query JobQuery
	page  JobPage
	read  int // bytes of records
}

// Find searches the topic's index, and returns the errors of catalog.OffsetsOfKey too. A deleted key has its jobs until compaction.
// A job behind an open record gives a *catalog.OpenError, since a caller that cancels the key's jobs would miss it.
func (d *Dispatcher) Find(ctx context.Context, name record.Consumer, q JobQuery) (JobPage, error) {
	if len(q.Key) == 0 {
		return JobPage{}, &record.InvalidError{Field: "key", Why: "is empty; give the key of the jobs' records"}
	}
	s := keySearch{query: q}
	visit := func(in *inspection, number *uint32, from record.Offset) (isFull bool, _ error) {
		return pack.Await(ctx, pack.MaxWait, func() (bool, error) { return s.search(ctx, in, number, from) })
	}
	var err error
	if q.IsWhole {
		err = d.inspectEach(ctx, name, q.FromPartition, q.From, visit)
	} else {
		err = d.inspectOne(ctx, name, q.From, visit)
	}
	if !s.page.More {
		return JobPage{Jobs: s.page.Jobs}, err
	}
	return s.page, err
}

func (d *Dispatcher) inspectOne(ctx context.Context, name record.Consumer, from record.Offset, visit partitionVisitor) error {
	in, err := d.inspectAny(ctx, name)
	if err != nil {
		return err
	}
	_, err = visit(in, nil, from)
	return err
}

// search is the partitionVisitor of Find. The page ends before a record that has yet to come from the bucket. So search asks for a
// retry only while the page is empty.
func (s *keySearch) search(ctx context.Context, in *inspection, number *uint32, from record.Offset) (isFull bool, _ error) {
	memory := membudget.From(ctx).Reserve(membudget.Responses)
	defer memory.Release()
	if err := memory.WaitBriefly(ctx, in.t.readBytes(in.Topic.Name)); err != nil {
		return false, err
	}
	index, err := in.t.topics.Keys.OffsetsOfKey(in.Topic.ID, record.HashKey(s.query.Key), in.firstJob(from), findRows)
	if err != nil {
		return false, err
	}
	for _, offset := range index.Offsets {
		if offset >= in.Topic.Next { // the index is newer than the inspection
			return false, nil
		}
		if in.table.Get(offset).State == jobs.Finished || in.Topic.Transactions.Open.Has(offset) {
			continue
		}
		if offset > 0 {
			s.continueAt(number, offset)
		}
		var err error
		s.page.More, err = s.add(in, number, offset)
		if s.page.More || err != nil {
			return s.page.More, err
		}
		s.continueAt(number, offset+1)
	}
	s.page.More = index.More
	if index.More {
		s.continueAt(number, index.Next)
	}
	return index.More, nil
}

func (s *keySearch) continueAt(partition *uint32, offset record.Offset) {
	s.page.Next = offset
	if partition != nil {
		s.page.NextPartition = *partition
	}
}

// add reads the job at an offset, and adds it if it matches. It leaves the job to the next page if this one is full.
func (s *keySearch) add(in *inspection, partition *uint32, offset record.Offset) (isFull bool, _ error) {
	if len(s.page.Jobs) == s.query.Limit || s.read >= maxResponseBytes {
		return true, nil
	}
	j, err := in.get(offset)
	needsOwnPage := pack.IsPending(err) || record.IsLarge(len(j.Record))
	if needsOwnPage && s.read > 0 {
		return true, nil
	} else if err != nil {
		return false, err
	}
	s.read += len(j.Record)
	if s.query.matches(&j) {
		j.Partition = partition
		s.page.Jobs = append(s.page.Jobs, j)
	}
	return false, nil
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
