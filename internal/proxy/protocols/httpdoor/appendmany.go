package httpdoor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/wire/jobbatch"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxListedOffsets is the most records of a body whose response lists their offsets.
	maxListedOffsets = 100_000
	// listedOffsetBytes is the memory of a listed offset, with its JSON.
	listedOffsetBytes = 64
)

// bulkAppend appends the records of a body, batch after batch.
type bulkAppend struct {
	x        *exchange
	body     *bulkBody
	expected *uint64
	done     string

	result     appendResult // its Count ends before the first record that has failed
	decided    int          // the records that have an outcome
	duplicates int
	reused     *problem // about the first record whose id belongs to another
}

// run reads the body, appends it and responds. It parses all records before it appends any.
func (a *bulkAppend) run(ctx context.Context) (err error) {
	a.body.text, err = a.x.readText(maxLinesBytes)
	if err != nil {
		return withHintFor(http.StatusRequestEntityTooLarge, err, "nothing was appended: "+a.body.ifTooLarge)
	}
	// A mistake in the last line must leave nothing appended (X37).
	if err := a.body.check(ctx, a.done != "", hasRequestID(ctx)); err != nil {
		return err
	}
	if err := a.checkTerms(ctx); err != nil {
		return err
	}
	a.result.Topic = a.x.topic
	hasJobs := a.body.hasOwnDues || a.body.needsAdd || a.body.namesJobFields
	if hasJobs && a.body.count <= maxListedOffsets {
		memory := a.x.memory.account.Reserve(membudget.Responses)
		defer memory.Release()
		if size := a.body.count * listedOffsetBytes; size > membudget.SmallBytes {
			if err := memory.Require(size); err != nil {
				return err
			}
		}
		a.result.Offsets = make([]*record.Offset, a.body.count)
	}
	number := -1
	err = a.body.eachBatch(func(b batch) error {
		number++
		return a.appendToFit(withDerivedID(ctx, "/", number), b)
	})
	if err == nil && a.reused != nil {
		err = a.reused
	}
	return a.respond(err)
}

func hasRequestID(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID)) > 0
}

// checkTerms refuses a body that cannot be appended as the request asks.
func (a *bulkAppend) checkTerms(ctx context.Context) error {
	body := a.body
	invalid := func(why string) error { return apierr.Invalid{Field: "body", Why: why} }
	switch {
	case body.hasTombstone && (a.expected != nil || body.defaultDue.IsSet):
		// Tombstones go through Keys.Append, where the request would lose its condition or its delay.
		return invalid("has a tombstone, which works neither with expected_offset nor with " + delayHeader + " or " + priorityHeader)
	case body.hasIDs && hasRequestID(ctx):
		return invalid("has records with ids, which are deduplicated one by one; omit Idempotency-Key, and give each record an id")
	case body.hasIDs && a.done != "":
		return invalid("has records with ids, which cannot finish an input together; omit the ids, since done already makes a retry safe")
	case a.done != "" && body.batches > 1:
		// The first batch would finish the input record, and a failure after it would lose the other batches.
		return invalidAs(http.StatusRequestEntityTooLarge,
			"with done, the records must fit into one batch: %d records (%d with tombstones, priorities or several due times), %d bytes",
			batchRecords, record.MaxParts, record.MaxProduceBatch)
	}
	return nil
}

func (a *bulkAppend) respond(failure error) error {
	// Any other body gets the same response in a retry.
	if a.body.needsAdd || a.body.namesJobFields {
		a.result.Duplicates = &a.duplicates
	}
	if failure == nil {
		a.x.reportDuplicate(a.duplicates == a.body.count)
		return a.x.respond(http.StatusOK, a.result)
	}
	// The earlier batches stay in the log, so the client must learn where to resume (X21).
	p := problemOf(failure)
	p.Count = &a.result.Count
	if !a.body.hasIDs || a.decided == 0 {
		return p
	}
	p.jobOutcomes = a.result.jobOutcomes
	a.x.fail(p) // while the memory of the offsets is still reserved
	return nil
}

// withDerivedID returns the context for call number n of several that share the request id in ctx. With that id, a later
// call would count as a reuse, or as a duplicate of the first. Every proxy must derive the id in this way, or a retry
// would append the records again.
func withDerivedID(ctx context.Context, separator string, n int) context.Context {
	md, _ := metadata.FromIncomingContext(ctx)
	ids := md[record.MetadataRequestID]
	if n == 0 || len(ids) != 1 {
		return ctx
	}
	md.Set(record.MetadataRequestID, fmt.Sprintf("%x%s%d", sha256.Sum256([]byte(ids[0])), separator, n))
	return metadata.NewIncomingContext(ctx, md)
}

// appendToFit appends b, in pieces if the headers of an append-only topic make it too large.
func (a *bulkAppend) appendToFit(ctx context.Context, b batch) error {
	err := a.appendBatch(ctx, b)
	info, _ := apierr.From(err)
	growth, hasGrown := errors.AsType[apierr.BatchGrowth](info.Err())
	mustStayWhole := a.done != "" || a.body.isAtomic()
	if !hasGrown || mustStayWhole {
		return err
	}
	// The first piece keeps the batch's request id. If the topic's property changes between two tries, the second then
	// fails with REQUEST_ID_REUSED. With a new id it would append the records again.
	for i, piece := range b.cut(int(growth.PerRecord)) {
		if err := a.appendBatch(withDerivedID(ctx, "+", i), piece); err != nil {
			return err
		}
	}
	return nil
}

func (a *bulkAppend) appendBatch(ctx context.Context, b batch) error {
	var expected *uint64
	if a.expected != nil {
		expected = new(*a.expected + uint64(a.decided))
	}
	if b.jobs != nil {
		return a.addJobs(ctx, b.newJobs(a.x.topic, expected))
	}
	var outcomes []appended
	err := a.x.backend.step(ctx, func() (err error) {
		if b.tombstones != nil {
			outcomes, err = a.appendKeys(ctx, b)
			return err
		}
		part := &logv1.TopicRecords{Topic: a.x.topic, ExpectedOffset: expected}
		part.ProtoReflect().SetUnknown(b.records) // Marshal writes unknown fields unchanged
		outcomes, err = a.x.backend.producePart(ctx, part, b.count, a.done, b.due)
		return err
	})
	if err != nil {
		return err
	}
	for _, r := range outcomes {
		a.note(r)
	}
	return nil
}

// appendKeys appends a batch with tombstones, and returns the outcome of each record.
func (a *bulkAppend) appendKeys(ctx context.Context, b batch) (outcomes []appended, _ error) {
	parts, counts := b.keyParts(a.x.topic, a.body.cutting)
	resp, err := a.x.backend.writeKeys(ctx, parts, a.done)
	if err != nil {
		return nil, withKeysHint(err)
	}
	for i, count := range counts {
		locations, err := placement.Locations(resp.GetPlacements(), i, count)
		if err != nil {
			return nil, err
		}
		first := record.Offset(resp.GetOffsets()[i]) + 1 - record.Offset(count)
		for n := range count {
			r := appended{offset: first + record.Offset(n), isDuplicate: resp.GetDuplicate()}
			if locations != nil {
				r.offset = locations[n].Offset
				r.partition = &locations[n].Partition
			}
			outcomes = append(outcomes, r)
		}
	}
	return outcomes, nil
}

// addJobs goes on after a reused id, which no retry would fix. Any other failure of a job ends the request after this batch.
func (a *bulkAppend) addJobs(ctx context.Context, jobs []*logv1.NewJob) error {
	var attempts jobbatch.Attempts
	err := a.x.backend.step(ctx, func() error {
		resp, err := a.x.backend.addJobs(ctx, a.done, jobs...)
		return attempts.Note(len(jobs), resp, err, func(err error) bool { return apierr.ReasonOf(err) == apierr.ReasonOverloaded })
	})
	if attempts.Results == nil {
		return err
	}
	var failure error
	for i, r := range attempts.Results {
		if r.GetError() == nil {
			a.note(appended{record.Offset(r.GetOffset()), r.GetDuplicate(), r.Partition})
			continue
		}
		a.decided++
		p := problemOf(jobbatch.Err(r.GetError()))
		p.Message = fmt.Sprintf("record %d with the id %.80q: %s", a.decided, jobs[i].GetRequestId(), p.Message)
		if p.Reason == string(apierr.ReasonRequestIDReused) {
			a.reused = cmp.Or(a.reused, p)
		} else if failure == nil {
			failure = p
		}
	}
	return failure
}

// note adds the next record to the result.
func (a *bulkAppend) note(r appended) {
	result := &a.result
	if result.Last == nil {
		result.Offset = r.offset
		result.Partition = r.partition
		result.Last = new(record.Offset)
	}
	*result.Last = r.offset
	if result.Offsets != nil {
		result.Offsets[a.decided] = new(r.offset)
	}
	if r.partition != nil {
		a.notePartition(r.partition)
	}
	if r.isDuplicate {
		a.duplicates++
	}
	if result.Count == a.decided {
		result.Count++
	}
	a.decided++
}

// notePartition adds the next record's partition. If the topic has grown during the request, the earlier records are in partition 0.
func (a *bulkAppend) notePartition(partition *uint32) {
	result := &a.result
	if result.LastPartition == nil {
		result.Partition = cmp.Or(result.Partition, new(uint32))
		result.Partitions = make([]uint32, len(result.Offsets))
	}
	result.LastPartition = partition
	if result.Offsets != nil {
		result.Partitions[a.decided] = *partition
	}
}
