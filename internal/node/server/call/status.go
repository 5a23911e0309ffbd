package call

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// ErrProxyTooOld is protocol.TooOld for a proxy's read or append, as an invalid request. The proxy would take a failed
// precondition for the failure of this node, retry for ever, and tell its client only that no node responds.
var ErrProxyTooOld error = apierr.Invalid{Why: protocol.TooOld("this proxy").Error()}

// bucketRetryAfter is the retry delay for a call whose records the node has requested from the bucket.
const bucketRetryAfter = 100 * time.Millisecond

// Errors is the one place where domain errors become gRPC statuses.
type Errors struct {
	Address func(id string) string // of a node, for NOT_LEADER
	Catalog *catalog.Catalog       // for the figures in refusals at a limit
	Logger  hclog.Logger

	canSee func(topic string) bool // nil: the caller is unknown
}

// StatusFor is Status for a known caller. The error names another topic only if the caller may see it.
func (e Errors) StatusFor(by Caller, method string, err error) error {
	e.canSee = by.CanSee
	return e.Status(method, by.Redact(err))
}

// Status converts err to the error that the caller sees. Errors that the caller cannot act on are logged
// here, and nowhere else.
func (e Errors) Status(method string, err error) error {
	if apiErr := e.toAPIError(err); apiErr != nil {
		if errors.As(apiErr, new(apierr.Corrupt)) {
			e.Logger.Error("this node found corrupt data while serving a call", "method", method, "err", err)
		}
		return apiErr
	}
	if st, ok := status.FromError(err); ok { // gRPC's own, and kinds of apierr
		return st.Err()
	}
	switch {
	case errors.Is(err, context.Canceled):
		return status.Error(codes.Canceled, "canceled")
	case errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, "deadline exceeded")
	}
	e.Logger.Error("request failed", "method", method, "err", err)
	return status.Error(codes.Internal, "internal error; the node's log has the details")
}

// toAPIError translates the errors of the layers below the leader, and those that need what only the server knows: an
// address, the catalog's figures, or what the caller may see. It returns nil for any other error. The leader layer
// returns the kinds of apierr itself, so they need no case.
func (e Errors) toAPIError(err error) error {
	var (
		unknown    apierr.OutcomeUnknown
		notLeader  *replica.NotLeaderError
		diskLow    *replica.DiskLowError
		emptyLog   *replica.EmptyLogError
		invalid    *record.InvalidError
		mismatch   *identity.MismatchError
		fatal      *replica.FatalError
		outOfRange *commitlog.OutOfRangeError
		corrupt    *commitlog.CorruptError
		logFatal   *commitlog.FatalError
		topic      *replica.TopicError
		format     *replica.FormatError
		throttled  *throttle.Error
		consumer   *dispatch.RefusedError
		lookup     *batcher.LookupError
		evicted    *pack.BucketError
		bare       *catalog.PartitionedError
		restoring  *catalog.TopicRestoreError
	)
	switch {
	case errors.As(err, &unknown):
		// This case is the first, since err may also wrap a refusal. After that, the caller would send its records again.
		return unknown
	case errors.As(err, &notLeader):
		return apierr.NotLeader{Leader: notLeader.LeaderID, Address: e.Address(notLeader.LeaderID), Term: notLeader.Term}
	case errors.As(err, &throttled):
		return apierr.Overloaded{RetryAfter: throttled.After, Why: throttled.Error(), Limit: throttled.Limit}
	case errors.As(err, &diskLow):
		return apierr.Overloaded{RetryAfter: diskLow.RetryAfter, Why: diskLow.Error(), IsDiskLow: true}
	case errors.As(err, &emptyLog):
		return apierr.NotSent{Why: emptyLog.Why}
	case errors.As(err, &invalid):
		return recorderr.ToAPI(err)
	case errors.As(err, &lookup):
		return e.lookupRefusal(lookup)
	case errors.As(err, &topic) && topic.Verdict == machine.NoKeys:
		_, err := e.Catalog.Find(topic.Topic)
		return apierr.KeysDisabled{Topic: topic.Topic, IsMissing: errors.Is(err, catalog.ErrNotFound)}
	case errors.As(err, &topic) && topic.Verdict == machine.Partitioned:
		return e.partitionedWrite(topic)
	case errors.As(err, &bare):
		return e.partitioned(bare.Topic)
	case errors.As(err, &topic):
		return cmp.Or(e.topicLimitRefusal(topic), topicRefusal(topic))
	case errors.As(err, &consumer):
		return cmp.Or(e.consumerLimitRefusal(consumer), e.replacedQueueRefusal(consumer), consumerRefusal(consumer))
	case errors.As(err, &format):
		return apierr.Failed{Why: format.Error()}
	case errors.As(err, &evicted): // proxies of all versions retry OVERLOADED, keep its text, and do not blame the node
		if evicted.Cause == nil {
			return apierr.Overloaded{RetryAfter: bucketRetryAfter, Why: evicted.Error(), Bucket: apierr.BucketSlow}
		}
		return apierr.Overloaded{RetryAfter: time.Second, Why: evicted.Error(), Bucket: apierr.BucketFailing}
	case errors.As(err, &restoring): // as for the bucket, OVERLOADED makes proxies and clients of all versions retry
		return apierr.Overloaded{RetryAfter: time.Second, Why: restoring.Error()}
	case errors.Is(err, catalog.ErrRestoring):
		return apierr.Behind{}
	case errors.As(err, new(*catalog.OpenError)):
		return apierr.NotRead{Why: ExplainLookup("", err)}
	case errors.As(err, &mismatch):
		return apierr.Invalid{Field: "cluster_id", Why: mismatch.Error()}
	case errors.As(err, &outOfRange):
		return apierr.OutOfRange{Offset: outOfRange.Offset, Lowest: outOfRange.Lowest, Next: outOfRange.Next}
	case errors.As(err, &corrupt):
		return apierr.Corrupt{}
	case errors.Is(err, apierr.Draining{}), errors.Is(err, replica.ErrClosed), errors.Is(err, replica.ErrNotRunning),
		errors.Is(err, replica.ErrRaftStopped), errors.Is(err, commitlog.ErrClosed),
		errors.As(err, &fatal), errors.As(err, &logFatal):
		return apierr.Draining{}
	}
	return nil
}

func (e Errors) partitioned(topic string) error {
	count := max(e.Catalog.Partitions(topic), 2) // the topic may be deleted by now
	return apierr.Partitioned{Topic: topic, Partitions: uint32(count)}
}

// partitionedWrite refuses a write that needs one partition, but has the bare name of a topic with several.
func (e Errors) partitionedWrite(refused *replica.TopicError) error {
	if !refused.ExpectsKeyOffset {
		return e.partitioned(refused.Topic)
	}
	// The usual advice, to name a partition, would lead to a condition that misses the key's records in the others.
	return apierr.Partitioned{
		Topic: refused.Topic, Partitions: uint32(max(refused.Next, 2)),
		Why: "the condition does not say in which of them its offset counts: use the key's ETag, -if-offset <partition>:<offset>, " +
			"Go's IfFound, or partition_offset with partition_id",
	}
}

// lookupRefusal translates the leader's failure to look a key up.
func (e Errors) lookupRefusal(lookup *batcher.LookupError) error {
	doubtful, isDoubtful := errors.AsType[*catalog.DoubtfulKeyError](lookup.Cause)
	if !isDoubtful {
		return apierr.NotSent{Why: ExplainLookup(lookup.Topic, lookup.Cause)}
	}
	// No retry would end the doubt.
	topic := record.BaseTopic(lookup.Topic)
	return apierr.Partitioned{Topic: topic, Partitions: uint32(max(e.Catalog.Partitions(topic), 2)), Why: ExplainDoubt(topic, doubtful)}
}

// ExplainDoubt says why a key's newest record in a whole topic is unknown, and what to do about it.
func ExplainDoubt(topic string, e *catalog.DoubtfulKeyError) string {
	return fmt.Sprintf("the record of key %.100q in %s may be outdated: another partition has lost later records to a trim or a size limit, "+
		"or was mirrored out of order. Read the key by that name, or write or delete it again without a condition", e.Key, record.PartitionName(topic, e.Partition))
}

// ExplainLookup says why a key cannot be looked up for now.
func ExplainLookup(topic string, cause error) string {
	if open, ok := errors.AsType[*catalog.OpenError](cause); ok {
		return open.Error() + "; retry"
	}
	if errors.Is(cause, catalog.ErrNotIndexed) {
		return fmt.Sprintf("the keys of topic %q are being indexed; retry later; logd_keys_unindexed_runs shows the progress", topic)
	}
	return fmt.Sprintf("the index of the keys of topic %q is catching up or under repair; retry", topic)
}

// topicRefusal translates a verdict of the state machine.
func topicRefusal(e *replica.TopicError) error {
	switch e.Verdict {
	case machine.Conflict:
		return apierr.Conflict{Topic: e.Topic, Expected: uint64(e.Expected), Next: uint64(e.Next)}
	case machine.NotFound, machine.Deleted, machine.NotCreated:
		return apierr.TopicNotFound{Topic: e.Topic, Why: e.Why()}
	case machine.UnknownProducer:
		return apierr.Invalid{Field: kafkaerr.FieldProducerID, Why: "no transactional id has it; initialize the producer again"}
	case machine.NotInTransaction:
		return apierr.Invalid{Field: kafkaerr.FieldTransactionState, Why: fmt.Sprintf("the producer has no open one with partition %q", e.Topic)}
	case machine.RefusesTransactions, machine.HasOpenRecords:
		return apierr.Precondition{Why: e.Error()}
	case machine.OtherPartitions, machine.TransactionsFull, machine.Restoring:
		return apierr.NotSent{Why: e.Error()}
	case machine.Exists:
		return apierr.TopicExists{Topic: e.Topic}
	case machine.InUse:
		return apierr.Precondition{Why: fmt.Sprintf("topic %q is in use: %s", e.Topic, e.Why())}
	case machine.CompactsJobs:
		return apierr.Precondition{Why: fmt.Sprintf(
			`topic %q holds a queue's jobs or dead letters, which keys "newest" would delete; choose "history", or delete the queue first, which loses its jobs`, e.Topic)}
	case machine.CannotGrow:
		return apierr.Invalid{Field: "partitions", Why: fmt.Sprintf(
			`topic %q has more already, or keys "history", or a queue with by_key, rate_limit or cron; create another topic with that many`, e.Topic)}
	case machine.AppendOnly:
		return apierr.AppendOnly{Topic: e.Topic}
	case machine.LacksWriter:
		return apierr.NotSent{Why: fmt.Sprintf("topic %q has just become append-only; retry", e.Topic)}
	case machine.KeysChanged:
		return apierr.NotSent{Why: fmt.Sprintf("the mode of the keys of topic %q has just changed; retry", e.Topic)}
	case machine.KeyReused:
		return apierr.RequestIDReused{Offset: uint64(e.Next)}
	}
	return apierr.NotSent{} // an earlier attempt was refused for a reason that no longer applies
}

// replacedQueueRefusal returns the error for a receipt whose queue has a successor, or nil. The advice to create it would be wrong.
func (e Errors) replacedQueueRefusal(refused *dispatch.RefusedError) error {
	if !refused.Queue || refused.Verdict != machine.Moved {
		return nil
	}
	if view, _ := e.Catalog.Consumers.Find(refused.Consumer); view.Consumer == nil {
		return nil
	}
	return apierr.QueueNotFound{Topic: refused.Topic, Queue: refused.Name, IsReplaced: true}
}

// consumerRefusal translates a verdict about a cursor or a queue.
func consumerRefusal(e *dispatch.RefusedError) error {
	switch v := e.Verdict; {
	case v == machine.NotFound:
		return apierr.TopicNotFound{Topic: e.Topic}
	case e.Queue && (v == machine.Moved || v == machine.NoConsumer):
		return apierr.QueueNotFound{Topic: e.Topic, Queue: e.Name}
	case v == machine.Moved:
		return apierr.CursorMoved{Topic: e.Topic, Cursor: e.Name}
	case v == machine.NoConsumer:
		return apierr.CursorNotFound{Topic: e.Topic, Cursor: e.Name}
	case v == machine.GroupNotEmpty:
		return apierr.Invalid{Field: "cursor", Why: e.String() + " belongs to a Kafka group with members; stop them first, or use another cursor"}
	case v == machine.AlreadyDone:
		return apierr.AlreadyDone{Topic: e.Topic, Name: e.Name}
	case v == machine.NotDelivered && e.Queue:
		return apierr.Invalid{Field: "receipt", Why: e.String() + " has not delivered this record"}
	case v == machine.NotDelivered:
		return apierr.Invalid{Field: "done", Why: e.String() + " has not delivered this record"}
	case v == machine.OnePartitionOnly:
		return apierr.Invalid{Field: "queue", Why: fmt.Sprintf(
			"topic %q has several partitions, which share a queue's rate_limit and cron; set those by the bare name", record.BaseTopic(e.Topic))}
	case v == machine.CompactsJobs:
		return apierr.Precondition{Why: fmt.Sprintf("topic %q or that of its dead letters keeps only the newest record of each key, so a queue would lose jobs; "+
			"use a cursor, or change the mode with logd topic set -keys history", e.Topic)}
	}
	return nil
}

// OutcomeError returns the error to report for a submitted batch. The batch was proposed, so its outcome is unknown
// unless err proves that it was not appended. This matters because a caller takes every error except an unknown outcome
// as permission to send the batch again.
func OutcomeError(err error) error {
	topic, isVerdict := errors.AsType[*replica.TopicError](err)
	switch {
	case errors.Is(err, apierr.OutcomeUnknown{}), errors.Is(err, apierr.Draining{}), errors.Is(err, apierr.UnknownProducer{}),
		errors.As(err, new(*replica.NotLeaderError)), errors.As(err, new(*record.InvalidError)),
		errors.As(err, new(apierr.Overloaded)), errors.As(err, new(apierr.SequenceGap)), errors.As(err, new(apierr.Fenced)),
		isVerdict && topic.Verdict == machine.TopicFull:
		return err
	}
	return fmt.Errorf("%w: %w", apierr.OutcomeUnknown{}, err)
}
