package apierr

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Conflict refuses a conditional append: the record would get the offset Next, not Expected.
type Conflict struct {
	Topic          string
	Expected, Next uint64
}

func (e Conflict) Error() string {
	return fmt.Sprintf("the next offset of topic %q is %d, not %d", e.Topic, e.Next, e.Expected)
}

// GRPCStatus returns e as a gRPC status. The code is not Aborted, which says that an outcome is unknown.
func (e Conflict) GRPCStatus() *status.Status {
	return build(codes.FailedPrecondition, ReasonConflict, e.Error(),
		map[string]string{KeyTopic: e.Topic, KeyExpected: num(e.Expected), KeyNext: num(e.Next)})
}

// TopicNotFound says that the topic does not exist, or is not the one that the caller has read before.
// Why may say more.
type TopicNotFound struct{ Topic, Why string }

func (e TopicNotFound) Error() string {
	if e.Why == "" {
		return fmt.Sprintf("topic %q not found", e.Topic)
	}
	return fmt.Sprintf("topic %q not found: %s", e.Topic, e.Why)
}

// GRPCStatus returns e as a gRPC status.
func (e TopicNotFound) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonTopicNotFound, e.Error(), map[string]string{KeyTopic: e.Topic})
}

// TopicExists refuses to create a topic a second time.
type TopicExists struct{ Topic string }

func (e TopicExists) Error() string { return fmt.Sprintf("topic %q already exists", e.Topic) }

// GRPCStatus returns e as a gRPC status.
func (e TopicExists) GRPCStatus() *status.Status {
	return build(codes.AlreadyExists, ReasonTopicExists, e.Error(), map[string]string{KeyTopic: e.Topic})
}

// TopicLimit refuses to create a topic. Limit is "max", "creations_per_minute", "state" or "share", and
// Why says what to do.
type TopicLimit struct{ Topic, Limit, Why string }

func (e TopicLimit) Error() string { return fmt.Sprintf("topic %q not created: %s", e.Topic, e.Why) }

// GRPCStatus returns e as a gRPC status.
func (e TopicLimit) GRPCStatus() *status.Status {
	return build(codes.ResourceExhausted, ReasonTopicLimit, e.Error(), map[string]string{KeyTopic: e.Topic, KeyLimit: e.Limit})
}

// At returns e as a status error that also carries, under KeyPosition, the position up to which the responding node's
// log is readable. Nodes send this error to proxies.
func (e OutOfRange) At(position uint64) error {
	return e.status(map[string]string{KeyPosition: num(position)}).Err()
}

// Partitioned refuses a call that needs one partition, but has the bare name of a topic with several.
type Partitioned struct {
	Topic      string
	Partitions uint32
	Why        string // if the call usually accepts a bare name: the cause and the remedy
}

func (e Partitioned) Error() string {
	if e.Why != "" {
		return fmt.Sprintf("topic %q has %d partitions, and %s", e.Topic, e.Partitions, e.Why)
	}
	// The partition of dead letters stands before their suffix.
	stem := e.Topic
	for strings.HasSuffix(stem, ".dead") {
		stem = strings.TrimSuffix(stem, ".dead")
	}
	return fmt.Sprintf("topic %q has %d partitions, and this call needs one of them: use a name like %s:0%s", e.Topic, e.Partitions, stem, e.Topic[len(stem):])
}

// GRPCStatus returns e as a gRPC status.
func (e Partitioned) GRPCStatus() *status.Status {
	md := map[string]string{KeyTopic: e.Topic, KeyPartitions: num(uint64(e.Partitions))}
	if e.Why != "" {
		md[KeyWhy] = e.Why
	}
	return build(codes.FailedPrecondition, ReasonPartitioned, e.Error(), md)
}
