package apierr

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/record"
)

// CursorMoved refuses a `done` token that was issued before the cursor was rewound, deleted or taken over, or whose
// record was lost when disks were restored. The consumer continues with an empty `done`.
type CursorMoved struct{ Topic, Cursor string }

func (e CursorMoved) Error() string {
	return fmt.Sprintf("cursor %q of topic %q was rewound, deleted or taken over, or the token's record was lost, or another reader has finished a part of its batch; "+
		"resume with an empty done token", e.Cursor, e.Topic)
}

// GRPCStatus returns e as a gRPC status.
func (e CursorMoved) GRPCStatus() *status.Status {
	return build(codes.FailedPrecondition, ReasonCursorMoved, e.Error(), tokenMetadata(e.Topic, e.Cursor))
}

// tokenMetadata names the consumer of a refused token. The partition has its own key, because a reader of a bare name
// recognizes its errors by that name, and may know nothing of partitions.
func tokenMetadata(topic, name string) map[string]string {
	base, partition, isPartition := record.SplitPartition(topic)
	md := map[string]string{KeyTopic: base, KeyName: name}
	if isPartition {
		md[KeyPartition] = strconv.Itoa(partition)
	}
	return md
}

// Topic returns the topic that the error concerns, or "". A partition has a name like orders:1.
func (i Info) Topic() string {
	if partition, err := strconv.Atoi(i.Metadata[KeyPartition]); err == nil {
		return record.PartitionName(i.Metadata[KeyTopic], partition)
	}
	return i.Metadata[KeyTopic]
}

// CursorNotFound says that the topic has no such cursor.
type CursorNotFound struct{ Topic, Cursor string }

func (e CursorNotFound) Error() string {
	return fmt.Sprintf("topic %q has no cursor %q", e.Topic, e.Cursor)
}

// GRPCStatus returns e as a gRPC status.
func (e CursorNotFound) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonCursorNotFound, e.Error(), map[string]string{KeyTopic: e.Topic, KeyName: e.Cursor})
}

// GroupNotFound says that no Kafka group has the name.
type GroupNotFound struct{ Group string }

func (e GroupNotFound) Error() string {
	return fmt.Sprintf("the Kafka group %q does not exist", e.Group)
}

// GRPCStatus returns e as a gRPC status.
func (e GroupNotFound) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonGroupNotFound, e.Error(), map[string]string{KeyName: e.Group})
}

// QueueNotFound says that the topic has no such queue, or that a receipt is from an earlier queue of that name.
type QueueNotFound struct {
	Topic, Queue string
	IsReplaced   bool // a queue of that name exists
}

const whyReplaced = "replaced"

func (e QueueNotFound) Error() string {
	if e.IsReplaced {
		return fmt.Sprintf("queue %q of topic %q was restored or recreated, so its earlier receipts are stale; receive its jobs again", e.Queue, e.Topic)
	}
	return fmt.Sprintf("queue %q of topic %q does not exist, or was deleted meanwhile; check its name, or run logd queue create", e.Queue, e.Topic)
}

// GRPCStatus returns e as a gRPC status.
func (e QueueNotFound) GRPCStatus() *status.Status {
	metadata := map[string]string{KeyTopic: e.Topic, KeyName: e.Queue}
	if e.IsReplaced {
		metadata[KeyWhy] = whyReplaced
	}
	return build(codes.NotFound, ReasonQueueNotFound, e.Error(), metadata)
}

// AlreadyDone refuses a produce because the cursor or queue Name has already finished its input record.
// Nothing was appended.
type AlreadyDone struct {
	Topic, Name string
	// Why is set if a redrive must leave out a dead letter, since the queue does not list its job.
	Why string
}

func (e AlreadyDone) Error() string {
	if e.Why != "" {
		return fmt.Sprintf("%q leaves out this dead letter of topic %q, since %s; nothing was appended", e.Name, e.Topic, e.Why)
	}
	return fmt.Sprintf("%q has already committed or acked this record of topic %q; nothing was appended", e.Name, e.Topic)
}

// GRPCStatus returns e as a gRPC status.
func (e AlreadyDone) GRPCStatus() *status.Status {
	md := tokenMetadata(e.Topic, e.Name)
	if e.Why != "" {
		md[KeyWhy] = e.Why
	}
	return build(codes.AlreadyExists, ReasonAlreadyDone, e.Error(), md)
}

// ConsumerLimit refuses to create or enlarge the cursor or queue Name. Limit is as in TopicLimit, or LimitJobs.
// Why says what to do.
type ConsumerLimit struct{ Topic, Name, Limit, Why string }

// LimitJobs is the Limit of a ConsumerLimit at the setting queues.max_jobs. If that refuses to schedule records, Name is empty.
const LimitJobs = "jobs"

func (e ConsumerLimit) Error() string {
	if e.Limit == LimitJobs {
		return fmt.Sprintf("no capacity for more jobs of topic %q: %s", e.Topic, e.Why)
	}
	return fmt.Sprintf("no capacity for cursor or queue %q of topic %q: %s", e.Name, e.Topic, e.Why)
}

// GRPCStatus returns e as a gRPC status.
func (e ConsumerLimit) GRPCStatus() *status.Status {
	return build(codes.ResourceExhausted, ReasonConsumerLimit, e.Error(), map[string]string{KeyTopic: e.Topic, KeyName: e.Name, KeyLimit: e.Limit})
}

// JobsLost fails one receive after a queue has yielded jobs, so that its topic would not refuse produces. The next receive works.
type JobsLost struct {
	Topic, Queue string
	Jobs         uint64
}

func (e JobsLost) Error() string {
	return fmt.Sprintf("queue %q of topic %q has lost its %d oldest jobs, which would have made the topic refuse produces. A queue yields so after seven days "+
		"without a worker, or if its creator may only read the topic; keep_unfinished prevents it. Receive again for the remaining jobs", e.Queue, e.Topic, e.Jobs)
}

// GRPCStatus returns e as a gRPC status.
func (e JobsLost) GRPCStatus() *status.Status {
	return build(codes.FailedPrecondition, ReasonJobsLost, e.Error(), map[string]string{KeyTopic: e.Topic, KeyName: e.Queue, KeyJobs: num(e.Jobs)})
}

// consumerErr returns the typed value of an error about a cursor, a group or a queue, or nil for any other.
func (i Info) consumerErr() error {
	topic := i.Topic()
	name := i.Metadata[KeyName]
	switch i.Reason {
	case ReasonCursorMoved:
		return CursorMoved{Topic: topic, Cursor: name}
	case ReasonCursorNotFound:
		return CursorNotFound{Topic: topic, Cursor: name}
	case ReasonGroupNotFound:
		return GroupNotFound{Group: name}
	case ReasonQueueNotFound:
		return QueueNotFound{Topic: topic, Queue: name, IsReplaced: i.Metadata[KeyWhy] == whyReplaced}
	case ReasonAlreadyDone:
		return AlreadyDone{Topic: topic, Name: name, Why: i.Metadata[KeyWhy]}
	case ReasonJobsLost:
		jobs, _ := i.Uint(KeyJobs)
		return JobsLost{Topic: topic, Queue: name, Jobs: jobs}
	case ReasonConsumerLimit:
		_, why, _ := strings.Cut(i.Message, ": ")
		return ConsumerLimit{Topic: topic, Name: name, Limit: i.Metadata[KeyLimit], Why: why}
	}
	return nil
}
