package apierr

import (
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Info is the content of an error's status, as received.
type Info struct {
	Code     codes.Code
	Reason   Reason // empty when the status has no ErrorInfo with logd's Domain
	Message  string
	Metadata map[string]string // not to be changed

	retryAfter time.Duration
}

// From decodes err, which may be a gRPC status, wrap one, or be a value of this package. ok is false if err
// has no logd reason. Code and Message are set in either case, with codes.Unknown for an error that is not a
// status.
func From(err error) (info Info, ok bool) {
	st, _ := status.FromError(err)
	if st == nil {
		return Info{}, false
	}
	info = Info{Code: st.Code(), Message: st.Message()}
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			// Only the first ErrorInfo counts, so details that a proxy adds do not change the reason.
			if d.GetDomain() == Domain && !ok {
				info.Reason = Reason(d.GetReason())
				info.Metadata = d.GetMetadata()
				ok = true
				// RequestIDReused.AsInvalid sends this reason as INVALID.
				if newer := Reason(info.Metadata[KeyReason]); newer == ReasonRequestIDReused {
					info.Reason = newer
				}
			}
		case *errdetails.RetryInfo:
			info.retryAfter = d.GetRetryDelay().AsDuration()
		}
	}
	return info, ok
}

// ReasonOf is From for callers that need the reason only.
func ReasonOf(err error) Reason {
	info, _ := From(err)
	return info.Reason
}

// Uint returns the number under key. ok is false if the key is absent or its value is not a number.
func (i Info) Uint(key string) (n uint64, ok bool) {
	n, err := strconv.ParseUint(i.Metadata[key], 10, 64)
	return n, err == nil
}

// RetryAfter returns how long the server asks the caller to wait, or 0 if it does not say. It is never negative.
func (i Info) RetryAfter() time.Duration {
	if i.retryAfter > 0 {
		return i.retryAfter
	}
	// A huge number would overflow into a negative duration.
	const maxMillis = uint64(24 * time.Hour / time.Millisecond)
	ms, _ := i.Uint(KeyRetryAfterMS)
	return time.Duration(min(ms, maxMillis)) * time.Millisecond
}

// Err returns the typed value that was sent. Missing numbers are zero. A status without a logd reason, or
// with one that this version does not know, becomes a plain status error. Err returns nil for codes.OK.
func (i Info) Err() error {
	// KeyConflict shares its reason with Conflict, and the switch below would drop its key.
	if err := i.keysErr(); err != nil {
		return err
	}
	u := func(key string) uint64 {
		n, _ := i.Uint(key)
		return n
	}
	switch i.Reason {
	case ReasonNotLeader:
		return NotLeader{Leader: i.Metadata[KeyLeader], Address: i.Metadata[KeyAddress], Term: u(KeyTerm)}
	case ReasonDraining:
		if i.Message == nodeDraining {
			return Draining{}
		}
		return Draining{Why: i.Message}
	case ReasonOutOfRange:
		return OutOfRange{Offset: u(KeyOffset), Lowest: u(KeyLowest), Next: u(KeyNext)}
	case ReasonBehind:
		return Behind{Visible: u(KeyVisible)}
	case ReasonPositionUnknown:
		return PositionUnknown{Visible: u(KeyVisible), Seen: u(KeySeen)}
	case ReasonOutcomeUnknown:
		return OutcomeUnknown{Topic: i.Metadata[KeyTopic], Offset: u(KeyOffset)}
	case ReasonNotSent:
		return NotSent{Why: i.Metadata[KeyWhy]}
	case ReasonFailed:
		return Failed{Why: i.Message}
	case ReasonNotRead:
		return NotRead{Why: strings.TrimPrefix(i.Message, notReadPrefix)}
	case ReasonOtherCluster:
		return OtherCluster{Served: i.Metadata[KeyServed], Found: i.Metadata[KeyFound]}
	case ReasonInvalid:
		if growth, ok := i.Uint(KeyRecordGrowth); ok {
			return BatchGrowth{Topic: i.Metadata[KeyTopic], PerRecord: growth}
		}
		field := i.Metadata[KeyField]
		why := i.Message
		if field != "" {
			why = strings.TrimPrefix(why, field+": ")
		}
		largeBytes, _ := i.Uint(KeyLargeBytes)
		return Invalid{Field: field, Why: why, IsTooLarge: i.Metadata[KeyTooLarge] != "", LargeBytes: int(largeBytes)}
	case ReasonRequestIDReused:
		off, known := i.Uint(KeyOffset)
		return RequestIDReused{Offset: off, UnderWay: !known}
	case ReasonOverloaded:
		why, _, _ := strings.Cut(i.Message, "; retry after ")
		if why == unnamedLimit {
			why = ""
		}
		return Overloaded{RetryAfter: i.RetryAfter(), Why: why, Limit: i.Metadata[KeyLimit], IsDiskLow: i.Metadata[KeyDisk] != "", Bucket: BucketState(i.Metadata[KeyBucket])}
	case ReasonSequenceGap:
		return SequenceGap{Want: u(KeyWant), Got: u(KeyGot)}
	case ReasonFenced:
		return Fenced{Epoch: uint32(u(KeyEpoch))}
	case ReasonUnknownProducer:
		return UnknownProducer{}
	case ReasonConflict:
		return Conflict{Topic: i.Metadata[KeyTopic], Expected: u(KeyExpected), Next: u(KeyNext)}
	case ReasonTopicNotFound:
		_, why, _ := strings.Cut(i.Message, ": ")
		return TopicNotFound{Topic: i.Metadata[KeyTopic], Why: why}
	case ReasonAppendOnly:
		return AppendOnly{Topic: i.Metadata[KeyTopic]}
	case ReasonPartitioned:
		return Partitioned{Topic: i.Metadata[KeyTopic], Partitions: uint32(u(KeyPartitions)), Why: i.Metadata[KeyWhy]}
	case ReasonTopicExists:
		return TopicExists{Topic: i.Metadata[KeyTopic]}
	case ReasonTopicLimit:
		_, why, _ := strings.Cut(i.Message, ": ")
		return TopicLimit{Topic: i.Metadata[KeyTopic], Limit: i.Metadata[KeyLimit], Why: why}
	case ReasonResumeFailed:
		return ResumeFailed{Offset: u(KeyOffset)}
	}
	if err := i.consumerErr(); err != nil {
		return err
	}
	switch i.Code {
	case codes.Unauthenticated:
		return Unauthenticated{Why: i.Message}
	case codes.PermissionDenied:
		return PermissionDenied{Why: i.Message}
	}
	return status.Error(i.Code, i.Message)
}

// Unreached reports whether the connection to the server failed or ended: err is Unavailable and has no logd reason.
func Unreached(err error) bool {
	info, hasReason := From(err)
	return !hasReason && info.Code == codes.Unavailable
}

// Answered reports whether a server sent err, so the server was reachable and did not do what was asked. A
// connection error or an expired deadline says nothing about the server.
func Answered(err error) bool {
	info, hasReason := From(err)
	switch info.Code {
	case codes.OK, codes.Unknown, codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return hasReason
	}
	return true
}
