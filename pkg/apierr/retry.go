package apierr

import (
	"context"
	"errors"
	"io"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// CanRetry reports whether any call may be repeated after err, even one that is not idempotent: the call certainly had no
// effect, and the cause passes by itself. Wait at least Info.RetryAfter first.
//
// FAILED and OTHER_CLUSTER had no effect either, but they last until a person acts.
func CanRetry(err error) bool {
	switch ReasonOf(err) {
	case ReasonNotLeader, ReasonDraining, ReasonNotSent, ReasonOverloaded:
		return true
	}
	return false
}

// CanRetryIdempotent is CanRetry for a call that does no harm if it takes effect twice, such as a read or a produce with a
// request id. It adds the unknown outcomes, and the reads that no node could serve yet. A timeout counts as that of one
// attempt, so the caller must check its own context.
//
// POSITION_UNKNOWN and RESUME_FAILED are final. They say that the log has lost what the caller has seen, so a later attempt
// could find other records at the same offsets.
func CanRetryIdempotent(err error) bool {
	info, hasReason := From(err)
	switch {
	case info.Reason == ReasonOutcomeUnknown:
		// With a topic, the cluster knows the request id for only a part of the batch. Once it has forgotten the id, a retry
		// would append that part again.
		return info.Metadata[KeyTopic] == ""
	case hasReason:
		return CanRetry(err) || info.Reason == ReasonBehind || info.Reason == ReasonNotRead
	case info.Code == codes.Unavailable:
		return !RefusedByTLS(err)
	}
	return info.Code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF)
}

// RefusedByTLS reports whether a call failed because one side rejects the other's certificate, or does not speak TLS.
// gRPC gives that cause only as text.
func RefusedByTLS(err error) bool {
	message := status.Convert(err).Message()
	return strings.Contains(message, "tls: ") || strings.Contains(message, "x509: ")
}

// Retry says what may be done with a produce that ended in an error.
type Retry uint8

const (
	// RetryNever: the same request fails again, or its outcome cannot be settled.
	RetryNever Retry = iota
	// RetryElsewhere: certainly not applied; another node may accept it now.
	RetryElsewhere
	// RetryLater: certainly not applied; this node may accept it after a pause.
	RetryLater
	// RetrySameSequence: perhaps applied; only the same producer id, epoch and
	// sequence may be sent again.
	RetrySameSequence
)

// RetryOf returns what a producer may do after a refusal with reason r. After an unknown or empty reason, the
// batch may have been applied. It also reports refusals that last until an operator acts, so a loop asks CanRetry instead.
func RetryOf(r Reason) Retry {
	switch r {
	case ReasonNotLeader, ReasonDraining, ReasonNotSent:
		return RetryElsewhere
	case ReasonOverloaded, ReasonFailed, ReasonOtherCluster:
		return RetryLater
	case ReasonInvalid, ReasonRequestIDReused, ReasonFenced, ReasonUnknownProducer, ReasonSequenceGap,
		ReasonOutOfRange, ReasonBehind, ReasonPositionUnknown, ReasonResumeFailed, ReasonNotRead,
		ReasonConflict, ReasonTopicNotFound, ReasonTopicExists, ReasonTopicLimit,
		ReasonCursorMoved, ReasonCursorNotFound, ReasonQueueNotFound, ReasonGroupNotFound, ReasonAlreadyDone, ReasonConsumerLimit, ReasonJobsLost,
		ReasonKeyNotFound, ReasonKeysDisabled, ReasonCompacted, ReasonTombstonesMissed, ReasonAppendOnly, ReasonPartitioned:
		return RetryNever
	default:
		// A broken connection has no reason. Taking it for a refusal could append the batch twice.
		return RetrySameSequence
	}
}
