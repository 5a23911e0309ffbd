package kafkaread

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// partitionBytes is about the memory that a call holds for each partition.
	partitionBytes = 768
	// gatherPause keeps a call that waits for min_bytes from looking at all its partitions after each append.
	gatherPause = 5 * time.Millisecond
)

// fetch is a call of FetchPartitions.
type fetch struct {
	*Service
	by         call.Caller
	req        nodev1.FetchPartitionsRequest
	deadline   time.Time
	position   record.Position // this node has reached it during the call
	changes    uint64          // of the catalog, before the last lookup
	topics     []namedTopic
	partitions []partition
}

// partition is one of a fetch.
type partition struct {
	req   *nodev1.FetchPartitionsRequest_Partition
	named *namedTopic
	row   string // empty until its topic has a name

	// As of the last lookup:
	topic   catalog.Topic
	lowest  record.Offset
	grew    <-chan struct{}
	missing error // this node lacks the partition or the offset
	refusal error // every node would give it
	fault   error // another node may do better

	last partitionRead
}

// FetchPartitions reads many partitions, and waits until any of them has records. Any node serves it.
func (svc *Service) FetchPartitions(ctx context.Context, in *call.Frame) (_ *call.Frame, err error) {
	f := &fetch{Service: svc, by: call.CallerOf(ctx)}
	if err := in.Decode(&f.req); err != nil {
		return nil, err
	}
	in.LongPoll = f.req.GetWaitMs() > 0
	f.deadline = time.Now().Add(min(call.Millis(f.req.GetWaitMs()), progress.MaxWait))
	f.topics, err = f.selectTopics()
	if err != nil {
		return nil, err
	}
	memory := membudget.From(ctx).Reserve(membudget.Calls)
	defer memory.Release()
	if err := memory.Require(partitionBytes * max(len(f.topics), len(f.req.GetPartitions()))); err != nil {
		return nil, err
	}
	f.partitions = make([]partition, len(f.req.GetPartitions()))
	for i, req := range f.req.GetPartitions() {
		f.partitions[i] = partition{req: req, named: &f.topics[req.GetTopic()]}
	}
	// Without this wait, a client that moves to a slower node would see a high watermark go back.
	f.position = record.Position(f.req.GetMinPosition())
	if _, err := svc.Progress.AwaitPosition(ctx, f.position, progress.DefaultWait); err != nil {
		return nil, err
	}
	return f.run(ctx)
}

// run reads and waits in turns. It holds no records while it waits.
func (f *fetch) run(ctx context.Context) (*call.Frame, error) {
	for isFirst := true; ; isFirst = false {
		if err := f.lookUp(ctx); err != nil {
			return nil, err
		}
		isLast := !time.Now().Before(f.deadline)
		if isFirst || isLast || f.isWorthReading() {
			if out, err := f.tryResponse(ctx, isLast); out != nil || err != nil {
				return out, err
			}
		}
		if !isFirst {
			wait.SleepUnless(min(gatherPause, time.Until(f.deadline)), ctx.Done())
		}
		if err := f.awaitEvent(ctx); err != nil {
			return nil, err
		}
	}
}

// lookUp updates the partitions. This node may merely be behind, and a client that is told of a missing topic or offset
// skips or replays records. So that needs a leader's confirmation (KF4).
func (f *fetch) lookUp(ctx context.Context) error {
	f.changes = f.Catalog.Changes() // a later count could vouch for records that were erased during the read
	f.renewGrants()
	if isAnyMissing, err := f.lookUpLocally(false); err != nil || !isAnyMissing {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()
	checkLoads := f.Catalog.WatchLoads()
	isConfirmed := f.Progress.CatchUp(bounded, progress.DefaultWait) == nil
	f.position = max(f.position, f.Progress.NextPosition())
	_, err := f.lookUpLocally(isConfirmed)
	return cmp.Or(err, checkLoads())
}

func (f *fetch) lookUpLocally(isConfirmed bool) (isAnyMissing bool, _ error) {
	if err := f.lookUpIDs(); err != nil {
		return false, err
	}
	for i := range f.partitions {
		if err := f.lookUpPartition(&f.partitions[i]); err != nil {
			return false, err
		}
	}
	// Partitions are found by name, and a new topic may have taken a name meanwhile. Unless the id still exists, the client
	// would get that topic's records at its old offsets.
	if err := f.lookUpIDs(); err != nil {
		return false, err
	}
	for i := range f.partitions {
		p := &f.partitions[i]
		p.refusal = p.named.refusal
		p.fault = nil
		if p.named.lacksID {
			p.missing = errUnknownID
		}
		if p.refusal != nil || p.missing == nil {
			continue
		}
		isAnyMissing = true
		if isConfirmed {
			p.refusal = p.missing
		} else {
			p.fault = f.Progress.BehindError()
		}
	}
	if f.Progress.NextPosition() < f.position {
		return false, catalog.ErrRestoring // Raft has restarted, and replays the log
	}
	return isAnyMissing, nil
}

// lookUpPartition finds a partition in this node's catalog, or notes what is missing.
func (f *fetch) lookUpPartition(p *partition) (err error) {
	if p.named.refusal != nil {
		return nil //nolint:nilerr // the response carries the refusal
	}
	if p.named.lacksID {
		p.missing = errUnknownID // this holds even if the id appears before its second lookup
		return nil
	}
	if p.row == "" {
		p.row = p.named.row(p.req.GetPartition())
	}
	p.topic, p.grew, err = f.Catalog.Watch(p.row)
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		p.missing = p.named.notFound(p.req.GetPartition())
	case errors.As(err, new(*catalog.TopicRestoreError)): // the client retries, and gets its other partitions meanwhile
		p.missing = kafkaerr.New(kerr.NotLeaderForPartition, "%v", err)
	case err != nil:
		return err
	default:
		p.lowest = f.lowest.of(f.Catalog, &p.topic)
		p.missing = p.checkOffset()
	}
	return nil
}

// checkOffset refuses an offset outside the partition, so that a high watermark covers the requested offset (KF5).
func (p *partition) checkOffset() error {
	offset := p.req.GetOffset()
	// A client in a gap has missed nothing, and its reset could skip the records that follow.
	if offset < int64(p.lowest) && !p.topic.Gaps().Has(record.Offset(offset)) || offset > int64(p.topic.Next) {
		return kafkaerr.New(kerr.OffsetOutOfRange, "offset %d is out of range: partition %d of topic %q begins at %d, and its next offset is %d",
			offset, p.req.GetPartition(), p.named.name, p.lowest, p.topic.Next)
	}
	return nil
}

// renewGrants checks the permissions again if the rules have changed.
func (f *fetch) renewGrants() {
	for i := range f.topics {
		if t := &f.topics[i]; t.name != "" && t.refusal == nil && t.by.Grant.IsStale() {
			t.permit(f.by, len(f.req.GetTopicIds()) > 0)
		}
	}
}

func (p *partition) hasFailed() bool { return p.refusal != nil || p.fault != nil }

func (p *partition) hasUnread() bool {
	return !p.hasFailed() && p.req.GetOffset() < int64(p.topic.ReadEnd())
}

// isWorthReading guesses from the stored sizes whether a response would be ready.
func (f *fetch) isWorthReading() bool {
	var bytes uint64
	for i := range f.partitions {
		p := &f.partitions[i]
		hasOutcome := p.topic.Transactions.DecidedAt != p.last.decidedAt // it shows records, but adds no bytes
		if p.hasFailed() || p.last.bucket != nil || hasOutcome {
			return true
		}
		bytes += uint64(p.last.counted)
		if !p.last.isAtLimit {
			bytes += p.topic.Bytes - p.last.topicBytes
		}
	}
	return bytes >= uint64(f.minBytes())
}

// minBytes returns for how many bytes the call waits. A full response is always enough.
func (f *fetch) minBytes() int { return int(min(f.req.GetMinBytes(), maxResponseBytes)) }

// awaitEvent blocks until the deadline, or until something has changed for this call. Appends to other topics do not
// wake it.
func (f *fetch) awaitEvent(ctx context.Context) error {
	cases := make([]reflect.SelectCase, 0, len(f.partitions)+3)
	add := func(event <-chan struct{}) {
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(event)})
	}
	timeout := time.Until(f.deadline)
	for i := range f.partitions {
		if p := &f.partitions[i]; p.last.bucket != nil {
			add(p.last.bucket.Done)
			timeout = min(timeout, bucketPoll)
		} else {
			add(p.grew)
		}
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	add(bounded.Done())
	add(f.Streams.Stopping())
	for i := range f.topics {
		if t := &f.topics[i]; t.name != "" && t.refusal == nil {
			add(t.by.Grant.Changed()) // the first grant is the oldest
			break
		}
	}
	reflect.Select(cases)
	if wait.IsClosed(f.Streams.Stopping()) {
		return apierr.Draining{}
	}
	return context.Cause(ctx)
}
