package apierr

// Domain is the ErrorInfo domain of every error made here.
const Domain = "logd"

// Reason names the situation an error reports. It decides about a retry; the
// gRPC code does not.
type Reason string

// The reasons. CanRetry and CanRetryIdempotent say after which of them a call may be repeated.
const (
	ReasonNotLeader       Reason = "NOT_LEADER"
	ReasonDraining        Reason = "DRAINING"
	ReasonOutOfRange      Reason = "OFFSET_OUT_OF_RANGE"
	ReasonBehind          Reason = "BEHIND"
	ReasonPositionUnknown Reason = "POSITION_UNKNOWN"
	ReasonOutcomeUnknown  Reason = "OUTCOME_UNKNOWN"
	ReasonNotSent         Reason = "NOT_SENT"
	ReasonInvalid         Reason = "INVALID"
	ReasonRequestIDReused Reason = "REQUEST_ID_REUSED"
	ReasonOverloaded      Reason = "OVERLOADED"
	ReasonSequenceGap     Reason = "SEQUENCE_GAP"
	ReasonFenced          Reason = "FENCED"
	ReasonUnknownProducer Reason = "UNKNOWN_PRODUCER"
	ReasonResumeFailed    Reason = "RESUME_FAILED"
	ReasonFailed          Reason = "FAILED" // only for administrative calls
	ReasonNotRead         Reason = "NOT_READ"
	ReasonOtherCluster    Reason = "OTHER_CLUSTER"
	ReasonConflict        Reason = "CONFLICT"
	ReasonTopicNotFound   Reason = "TOPIC_NOT_FOUND"
	ReasonTopicExists     Reason = "TOPIC_EXISTS"
	ReasonTopicLimit      Reason = "TOPIC_LIMIT"
	ReasonCursorMoved     Reason = "CURSOR_MOVED"
	ReasonCursorNotFound  Reason = "CURSOR_NOT_FOUND"
	ReasonQueueNotFound   Reason = "QUEUE_NOT_FOUND"
	ReasonGroupNotFound   Reason = "GROUP_NOT_FOUND"
	ReasonAlreadyDone     Reason = "ALREADY_DONE"
	ReasonConsumerLimit   Reason = "CONSUMER_LIMIT"
	ReasonJobsLost        Reason = "JOBS_LOST"

	ReasonKeyNotFound      Reason = "KEY_NOT_FOUND"
	ReasonKeysDisabled     Reason = "KEYS_DISABLED"
	ReasonCompacted        Reason = "COMPACTED"
	ReasonTombstonesMissed Reason = "TOMBSTONES_MISSED"
	ReasonAppendOnly       Reason = "APPEND_ONLY"
	ReasonPartitioned      Reason = "PARTITIONED"
)

// Keys of the ErrorInfo metadata. Numbers are decimal.
const (
	KeyLeader       = "leader"         // node id, empty when none is known
	KeyAddress      = "address"        // host:port of the leader's RPC listener
	KeyTerm         = "term"           // Raft term
	KeyOffset       = "offset"         // the offset that was asked for, or of the record that has the request id
	KeyLowest       = "lowest"         // first readable offset
	KeyNext         = "next"           // offset after the last readable one
	KeyVisible      = "visible"        // the responding node's position; a next offset for callers that know no positions
	KeyWant         = "want"           // the sequence number that would have been accepted
	KeyGot          = "got"            // the sequence number that was sent
	KeyEpoch        = "epoch"          // the producer's current epoch
	KeyField        = "field"          // the request field that is wrong
	KeyTooLarge     = "too_large"      // with INVALID: "true" if a record exceeds the size limit
	KeyLargeBytes   = "large_bytes"    // with INVALID: the memory that a proxy needs for a record above 1 MiB
	KeyRecordGrowth = "record_growth"  // with INVALID: a batch is too large because each record gains so many bytes
	KeyRetryAfterMS = "retry_after_ms" // milliseconds
	KeyLimit        = "limit"          // the name of the rate or other limit that the call has exceeded
	KeyDisk         = "disk"           // "low" if the disk reserve refuses the call
	KeyBucket       = "bucket"         // a BucketState, if the call needs evicted records
	KeyReason       = "reason"         // with INVALID: the reason that newer versions know the error by
	KeyWhy          = "why"            // with NOT_SENT: the cause, unless it is a missing leader. With ALREADY_DONE: why a dead letter is left out
	KeySeen         = "seen"           // how far clients of the responding proxy have seen the log
	KeyServed       = "served"         // uuid of the cluster that a proxy serves
	KeyFound        = "found"          // uuid of the cluster of the nodes that the proxy finds
	KeyTopic        = "topic"          // name of a topic
	KeyTopicID      = "topic_id"       // its id
	KeyPartitions   = "partitions"     // how many partitions it has
	KeyPartition    = "partition"      // with CURSOR_MOVED and ALREADY_DONE: the token's partition; absent means 0
	KeyMissing      = "missing"        // "topic" if the topic does not exist
	KeyName         = "name"           // the name of a cursor or a queue
	KeyRecordKey    = "key"            // the beginning of a record's key, in base64
	KeyErased       = "erased"         // "true" if a key's newest record is erased
	KeyExpected     = "expected"       // the offset that a conditional append asked for
	KeyJobs         = "jobs"           // with JOBS_LOST: how many
	KeyPosition     = "position"       // how many records, of all topics, the responding node has made readable
)
