// Package backup backs up a running cluster, verifies a backup, and restores it as a new cluster.
// Package export has the file format.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Options selects the records of a backup.
type Options struct {
	Topic    string               // "": all
	From, To record.Offset        // as for export.Narrow
	Timeout  time.Duration        // how long to wait for the next record
	Progress func(records uint64) // receives the number written so far

	// WithLetters adds the dead letters of Topic, which must be a bare name. Either may be missing. It needs the permission
	// to back up all topics.
	WithLetters bool

	pageBytes uint32 // of a plan; 0 outside tests
}

// Result describes a finished backup.
type Result struct {
	Cluster string
	Batches uint64
	Contents
	// BeingRestored has the topics that the backup lacks, because logd topic restore has not finished them.
	BeingRestored []string
}

// Write reads the acknowledged records from a node or through a proxy, and writes a backup to w. It resumes after transient errors.
func Write(ctx context.Context, node *client.Client, w io.Writer, o Options) (Result, error) {
	// The node waits less than Timeout, so that it can explain why it has no records.
	waitMs := uint32((o.Timeout / 4 * 3).Milliseconds())
	b := &job{Options: o, source: source{nodev1.NewNodeClient(node.Conn()), o.Timeout, waitMs, o.pageBytes}, reconnect: node.Conn().ResetConnectBackoff}
	if err := b.copy(ctx, w); err != nil {
		// The file gets no end, so a partial backup can never pass for a complete one.
		b.releaseHold(ctx)
		return Result{}, err
	}
	err := b.out.End()
	return Result{b.plan.GetClusterId(), b.out.Batches(), NewContents(b.topics, b.header.Consumers, b.out.Records()), b.plan.GetBeingRestored()}, err
}

// job is one run of Write.
type job struct {
	Options
	source    source
	reconnect func() // reconnects at once after a failure

	plan         *nodev1.BackupPlan
	topics       []export.Topic // the topics and offset ranges of the finished file
	header       export.Header
	hasKeys      bool            // any of the topics
	records      uint64          // the number of offsets in those ranges
	out          *export.Writer  // nil before the first response of a stream
	written      uint64          // offsets
	sentPosition record.Position // the position up to which the node has sent the records
	nodePosition uint64          // the highest position that the node has reported while it was behind
}

// retryInterval is the shortest time between two attempts.
const retryInterval = 250 * time.Millisecond

// copy writes the records. After a transient error it retries, until there has been no
// progress for b.Timeout.
func (b *job) copy(ctx context.Context, w io.Writer) error {
	tick := time.NewTicker(retryInterval)
	defer tick.Stop()
	for lastProgress := time.Now(); ; {
		before := b.progress()
		transient, err := b.try(ctx, w)
		if b.progress() > before {
			lastProgress = time.Now()
		}
		if err == nil || !transient || time.Since(lastProgress) > b.Timeout {
			return err
		}
		select {
		case <-tick.C:
			b.reconnect()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// releaseTimeout is how long a failed backup tries to tell its node.
const releaseTimeout = 2 * time.Second

// releaseHold tells the node that the backup will not resume, by finishing an empty plan. If that fails, the node keeps the
// files for ten minutes, and erasures wait for them.
func (b *job) releaseHold(ctx context.Context) {
	if b.plan.GetHold() == 0 {
		return
	}
	// The backup may have failed because ctx has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	s, err := b.source.fetch(ctx, &nodev1.BackupPlan{ClusterId: b.plan.GetClusterId(), Hold: b.plan.GetHold()})
	for err == nil {
		_, err = s.Recv()
	}
}

// progress returns a number that grows while the backup, or its node, advances.
func (b *job) progress() uint64 { return b.written + uint64(b.sentPosition) + b.nodePosition }

// isTransient returns whether err may go away on retry, as it does after a restart, an election, or a slow read of the
// output. If the node is behind, isTransient also stores the node's position in b.nodePosition.
func (b *job) isTransient(err error) bool {
	info, _ := apierr.From(err)
	if at, ok := info.Uint(apierr.KeyVisible); ok && info.Reason == apierr.ReasonBehind {
		b.nodePosition = max(b.nodePosition, at)
	}
	return apierr.CanRetryIdempotent(err)
}

// try makes one attempt to continue the backup. Until the file's header is written, each attempt asks the node for a
// new plan.
func (b *job) try(ctx context.Context, w io.Writer) (transient bool, err error) {
	// The header has the plan's offsets and consumers. Records of a later plan would not match them.
	if b.out == nil {
		if transient, err := b.makePlan(ctx); err != nil {
			return transient, err
		}
	}
	return b.stream(ctx, w)
}

// makePlan asks the node which topics, offsets, cursors and queues the backup will contain.
func (b *job) makePlan(ctx context.Context) (transient bool, err error) {
	scope := b.Topic
	if b.WithLetters { // a node plans one topic or all
		scope = ""
	}
	b.plan, err = b.source.plan(ctx, scope)
	if err != nil {
		return b.isTransient(err), fmt.Errorf("find the end of the log: %w", err)
	}
	if b.WithLetters {
		b.plan.Topics = slices.DeleteFunc(b.plan.Topics, func(t *nodev1.BackupTopic) bool { return !entry.Patterns{b.Topic}.Match(t.GetName()) })
	}
	needed := takeNeeded(b.plan, export.Scope(scope))
	b.topics = nil
	for _, t := range b.plan.GetTopics() {
		b.topics = append(b.topics, exportTopic(t))
		b.hasKeys = b.hasKeys || apiconf.FromNode(t).Keys != 0
	}
	if err := export.Narrow(b.topics, b.From, b.To); err != nil {
		return false, err
	}
	b.header, err = newHeader(b.plan, export.Join(b.topics, needed))
	b.records = export.Records(b.topics, b.header.Consumers...)
	b.plan.Consumers = nil // the node does not need them back
	return false, err
}

// takeNeeded returns the rows that the file lists without their records, and removes them from the plan's topics.
func takeNeeded(plan *nodev1.BackupPlan, scope export.Scope) (needed []export.Topic) {
	if dead := plan.GetDeadLetters(); dead != nil {
		needed = append(needed, exportTopic(dead))
	}
	var selected []*nodev1.BackupTopic
	for _, t := range plan.GetTopics() {
		if scope.Has(t.GetName()) {
			selected = append(selected, t)
		} else {
			needed = append(needed, exportTopic(t))
		}
	}
	plan.Topics = selected
	return needed
}

func exportTopic(t *nodev1.BackupTopic) export.Topic {
	return export.Topic{
		Name: t.GetName(), First: record.Offset(t.GetFirst()), Next: record.Offset(t.GetNext()),
		Config: apiconf.FromNode(t), ID: t.GetId(), Floor: record.Offset(t.GetFloor()),
		Clean: record.Offset(t.GetClean()), Horizon: record.Offset(t.GetHorizon()), AppendOnlyFrom: record.Offset(t.GetAppendOnlyFrom()),
		DoubtfulBefore: record.Offset(t.GetDoubtfulBefore()),
		RevivedBefore:  record.Offset(t.GetRevivedBefore()),
		KafkaSettings:  record.KafkaSettings(t.GetKafkaSettings()),
		DeletedQueues:  record.QueueNames(t.GetDeletedQueues()),
		AgeRaises:      entry.DecodeAgeRaises(t.GetAgeRaises()),
		LargestPart:    t.GetLargestPart(),

		EndsWithErasedKey: t.GetEndsWithErasedKey(),
		KeepsNulls:        t.GetKeepsNulls(),
		HasTransactions:   t.GetHasTransactions(),
		Gaps:              record.GapsOf(t.GetGaps()).Within(record.Offset(t.GetFirst()), record.Offset(t.GetNext())),
	}
}

// newHeader returns the header of a backup file that contains the given topics and the plan's consumers.
func newHeader(plan *nodev1.BackupPlan, topics []export.Topic) (_ export.Header, err error) {
	var consumers []export.Consumer
	for _, item := range plan.GetConsumers() {
		consumers, err = export.AddItem(consumers, item)
		if err != nil {
			// Skipping an item that this version cannot read would silently drop a cursor, a queue or jobs.
			return export.Header{}, fmt.Errorf("%w: use a logd of the nodes' version", err)
		}
	}
	return export.NewHeader(plan.GetClusterId(), topics, consumers...), nil
}

// remaining cuts the plan down to the records that the file lacks, and returns it.
func (b *job) remaining() *nodev1.BackupPlan {
	b.plan.Begin = max(b.plan.GetBegin(), uint64(b.sentPosition))
	for i, t := range b.plan.GetTopics() {
		first, next := b.topics[i].Span(b.header.Consumers)
		t.First = uint64(first)
		t.Next = uint64(next)
		if b.out != nil {
			// Only the file knows what has arrived. Any other offset would leave a gap, or repeat records.
			t.First = uint64(b.out.Next(t.GetName()))
		}
	}
	return b.plan
}

// stream writes the records from a node until the backup is complete.
func (b *job) stream(ctx context.Context, w io.Writer) (transient bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sendTimer := time.AfterFunc(b.Timeout, func() { cancel(fmt.Errorf("the node has not accepted the plan within %v", b.Timeout)) })
	s, err := b.source.fetch(ctx, b.remaining())
	sendTimer.Stop()
	if err != nil {
		return b.isTransient(err), cmp.Or(context.Cause(ctx), err)
	}
	for lastProgress := time.Now(); b.out == nil || b.written < b.records; {
		idleTimer := time.AfterFunc(b.Timeout, func() { cancel(fmt.Errorf("the node has sent nothing for %v", b.Timeout)) })
		resp, err := s.Recv()
		idleTimer.Stop() // the time spent writing to w does not count towards the timeout
		switch {
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case errors.Is(err, io.EOF):
			return false, io.ErrUnexpectedEOF // records of the plan are missing
		case isDeleted(err):
			// If nothing is written yet, the backup can start again with a new plan, unless From is set.
			return b.out == nil && b.From == 0, deletedError(err)
		case err != nil:
			return b.isTransient(err), err
		}
		progressed := len(resp.GetBatches()) > 0 || record.Position(resp.GetPosition()) > b.sentPosition
		// Empty responses reset the idle timer, so a node that never catches up would keep the backup waiting.
		if !progressed && time.Since(lastProgress) > b.Timeout {
			return false, fmt.Errorf("the node has only the records up to %d, and has received no more for %v", resp.GetPosition(), b.Timeout)
		}
		if err := b.writeResponse(resp, w); err != nil {
			return false, err
		}
		if progressed {
			lastProgress = time.Now()
		}
	}
	return false, nil
}

// isDeleted returns whether err says that retention, compaction, or the deletion of a topic, has removed records of the plan.
func isDeleted(err error) bool {
	reason := apierr.ReasonOf(err)
	return reason == apierr.ReasonOutOfRange || reason == apierr.ReasonTopicNotFound
}

func deletedError(cause error) error {
	return fmt.Errorf("records were deleted before the backup read them; run it again: %w. A node stops keeping them for a backup "+
		"after a restart or a failover, on a low disk, once an erasure has waited two hours, or if the output stalls for ten minutes", cause)
}

func (b *job) writeResponse(resp *nodev1.FetchBackupResponse, w io.Writer) (err error) {
	if b.out == nil {
		b.out, err = export.NewWriter(w, b.header)
		if err != nil {
			return err
		}
	}
	for _, r := range resp.GetBatches() {
		e := export.Batch{
			Topic: r.GetTopic(), FirstOffset: record.Offset(r.GetFirstOffset()), Count: r.GetCount(), Timestamp: r.GetTimestamp(), Records: r.GetRecords(),
		}
		written, err := b.out.Select(e) // below a floor, the node also sends finished jobs that its files still have
		if errors.Is(err, export.ErrGap) {
			return deletedError(err)
		} else if err != nil {
			return err
		}
		b.written += written
		b.Progress(b.out.Records())
	}
	if resp.GetUnheld() && b.hasKeys { // the holding node would take the offsets skipped meanwhile for its own holes
		b.plan.Hold = 0
	}
	// Advance only once the batches are written: a resumed stream skips everything below this position.
	b.sentPosition = max(b.sentPosition, record.Position(resp.GetPosition()))
	return nil
}
