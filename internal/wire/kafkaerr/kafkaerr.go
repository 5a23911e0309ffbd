// Package kafkaerr gives logd's errors the codes of Kafka's protocol. Nodes and proxies share it.
package kafkaerr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/codes"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Error is a refusal with its code in Kafka's protocol.
type Error struct {
	Code *kerr.Error
	Why  string
}

// New returns an *Error with a formatted cause.
func New(code *kerr.Error, format string, args ...any) error {
	return &Error{Code: code, Why: fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Why }

func (e *Error) Unwrap() error { return e.Code }

// Kind is a kind of request. Each kind has its own code that makes clients retry.
type Kind int

// The kinds of requests.
const (
	Produce Kind = iota
	Read
	Group
	Metadata
	Admin
	Transaction
)

var retryCodes = [...]*kerr.Error{
	Produce:     kerr.NotEnoughReplicas,
	Read:        kerr.NotLeaderForPartition,
	Group:       kerr.NotCoordinator,
	Metadata:    kerr.LeaderNotAvailable,
	Admin:       kerr.RequestTimedOut,
	Transaction: kerr.NotCoordinator,
}

var reasonCodes = map[apierr.Reason]*kerr.Error{
	apierr.ReasonOutOfRange:    kerr.OffsetOutOfRange,
	apierr.ReasonTopicNotFound: kerr.UnknownTopicOrPartition,
	apierr.ReasonTopicExists:   kerr.TopicAlreadyExists,
	apierr.ReasonTopicLimit:    kerr.PolicyViolation,
	apierr.ReasonAppendOnly:    kerr.PolicyViolation,
	apierr.ReasonConsumerLimit: kerr.InvalidCommitOffsetSize,
	apierr.ReasonSequenceGap:   kerr.OutOfOrderSequenceNumber,
	apierr.ReasonFenced:        kerr.InvalidProducerEpoch,
}

// CodeOf returns the code for an error, which is an *Error, a *kerr.Error, or has a gRPC status. For nil it returns nil.
func (k Kind) CodeOf(err error) *kerr.Error {
	if err == nil {
		return nil
	}
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code
	}
	info, _ := apierr.From(err)
	if code := reasonCodes[info.Reason]; code != nil {
		return code
	}
	isEnded := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		info.Code == codes.Canceled || info.Code == codes.DeadlineExceeded
	isDenied := info.Code == codes.PermissionDenied || info.Code == codes.Unauthenticated
	switch {
	case info.Code == codes.DataLoss, info.Reason == apierr.ReasonOtherCluster, info.Reason == apierr.ReasonPositionUnknown:
		if k == Produce || k == Read {
			return kerr.KafkaStorageError
		}
		return retryCodes[k]
	case isEnded, info.Reason == apierr.ReasonOutcomeUnknown:
		if k == Produce {
			return kerr.RequestTimedOut
		}
		return retryCodes[k]
	case isDenied && k == Group:
		return kerr.GroupAuthorizationFailed
	case isDenied && k == Transaction:
		return kerr.TransactionalIDAuthorizationFailed
	case isDenied:
		return kerr.TopicAuthorizationFailed
	case info.Reason == apierr.ReasonInvalid:
		return k.invalid(info)
	case isTemporary(info):
		return retryCodes[k]
	case info.Code == codes.FailedPrecondition:
		return kerr.PolicyViolation
	}
	return kerr.UnknownServerError
}

func isTemporary(info apierr.Info) bool {
	switch info.Reason {
	case apierr.ReasonNotLeader, apierr.ReasonDraining, apierr.ReasonBehind, apierr.ReasonNotSent, apierr.ReasonNotRead, apierr.ReasonOverloaded:
		return true
	default:
		return info.Code == codes.Unavailable
	}
}

// FieldFirstRecord is the field that a refusal names if the first of a batch's several records is too large.
//
// After MESSAGE_TOO_LARGE, Java splits a batch of several records and retries. That saves the records before a large one.
// But those behind it may stay with it in every split, and Java would then retry until its delivery timeout. So this
// refusal gets a code that Java does not retry.
const FieldFirstRecord = "first_record"

// FieldTimestamp is the field that a refusal names if a record's timestamp is outside the bounds of its topic.
const FieldTimestamp = "record_timestamp"

// A refusal of a transactional batch names one of these fields. Only Kafka's clients get it, so it needs no reason of its own.
const (
	FieldTransactionalID  = "transactional_id" // the client may not use it
	FieldProducerID       = "producer_id"      // no transactional id has it
	FieldTransactionState = "transaction"      // no open transaction has the partition
)

var fieldCodes = map[string]*kerr.Error{
	FieldFirstRecord:      kerr.RecordListTooLarge,
	FieldTimestamp:        kerr.InvalidTimestamp,
	FieldTransactionalID:  kerr.TransactionalIDAuthorizationFailed,
	FieldProducerID:       kerr.InvalidProducerIDMapping,
	FieldTransactionState: kerr.InvalidTxnState,
}

func (k Kind) invalid(info apierr.Info) *kerr.Error {
	if code := fieldCodes[info.Metadata[apierr.KeyField]]; code != nil {
		return code
	}
	switch {
	case info.Metadata[apierr.KeyTooLarge] != "", info.Metadata[apierr.KeyRecordGrowth] != "":
		return kerr.MessageTooLarge
	case info.Metadata[apierr.KeyField] == "topic":
		// Handlers check names first, so this is about the topic's state, like that of a mirror's copy.
		return kerr.PolicyViolation
	case k == Produce:
		return kerr.InvalidRecord
	}
	return kerr.InvalidRequest
}

// Message returns the text of err without gRPC's prefix. It is valid UTF-8, and short enough for a string of the protocol.
func Message(err error) string {
	info, _ := apierr.From(err)
	return strings.ToValidUTF8(fmt.Sprintf("%.1000s", cmp.Or(info.Message, err.Error())), "?")
}

// ToProto returns err as a node sends it for one item of a request. For nil it returns nil.
func (k Kind) ToProto(err error) *nodev1.KafkaError {
	if err == nil {
		return nil
	}
	return &nodev1.KafkaError{Code: int32(k.CodeOf(err).Code), Message: Message(err)}
}

// FromProto returns an *Error, or nil.
func FromProto(m *nodev1.KafkaError) error {
	if m.GetCode() == 0 {
		return nil
	}
	return &Error{Code: kerr.TypedErrorForCode(int16(m.GetCode())), Why: m.GetMessage()}
}
