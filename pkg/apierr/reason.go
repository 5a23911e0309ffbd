package apierr

// Domain is the ErrorInfo domain of every error made here.
const Domain = "logd"

// Reason names the situation an error reports. It decides about a retry; the gRPC code does not. CanRetry and
// CanRetryIdempotent say after which reasons a call may be repeated.
//
// The manual's list of errors is generated from the comments of the constants.
type Reason string

// Outages and overload.
const (
	// ReasonOutcomeUnknown means that the call may have taken effect. Retry with the same request id. If the error names a
	// `topic`, do not retry: an earlier attempt has appended a part of the batch there, and the cluster has forgotten the id for
	// another part.
	ReasonOutcomeUnknown Reason = "OUTCOME_UNKNOWN"
	// ReasonNotSent means that no leader took the request in time. `why` names any other cause, such as a refused certificate, a
	// proxy that is shutting down, or a topic that is being restored.
	ReasonNotSent Reason = "NOT_SENT"
	// ReasonNotRead means that no node could serve the read in time. The message names any other cause, such as a refused
	// certificate, keys that are still being indexed, or an open Kafka transaction.
	ReasonNotRead Reason = "NOT_READ"
	// ReasonDraining means that the server is stopping or starting, a stream's token has expired, or the proxy has yet to fetch
	// the key of a JWT. Connect again.
	ReasonDraining Reason = "DRAINING"
	// ReasonOverloaded means that the server applies backpressure. Retry after `retry_after_ms`. `limit` names your own rate
	// limit, or is `erasures` while earlier erasures must finish. If `disk` is `low`, an operator must free space. If `bucket`
	// is `slow` or `failing`, the call needs old records that the bucket has not delivered. Reads also get this error while
	// their topic is being restored.
	ReasonOverloaded Reason = "OVERLOADED"
	// ReasonFailed means that an operation on the cluster had no effect. The message says why, for example that a node is down.
	// Repeat the operation when you have removed the cause.
	ReasonFailed Reason = "FAILED"
)

// Requests and topics.
const (
	// ReasonInvalid means that the request's `field` is missing, wrong or too large. `too_large` marks a record, a batch or a
	// body beyond its size limit, which counts the `record_growth` bytes that an append-only topic adds to each record. With
	// `large_bytes`, the proxy is too old for a record above 1 MiB. HTTP also uses 405 for a wrong method, 408 for a slow
	// request, 413 for a large one and 415 for an unknown encoding.
	ReasonInvalid Reason = "INVALID"
	// ReasonRequestIDReused means that the request id belongs to a different record, at `offset`. Use a new id for each record.
	ReasonRequestIDReused Reason = "REQUEST_ID_REUSED"
	// ReasonConflict means that a condition has failed, so read and decide again. For `expected_offset`, `next` is the topic's
	// next offset. For a `key`, whose first 256 bytes come in base64, `offset`, `topic_id` and `partition` identify its newest
	// record, and `erased` marks an erased one. Without `offset`, the key does not exist. After a retry, the other record may be
	// your own, if the cluster has forgotten its request id. A failed `If-Match` or `If-None-Match` gets 412.
	ReasonConflict Reason = "CONFLICT"
	// ReasonOutOfRange means that the record has expired or does not exist yet. Read from `lowest` up to, but not including,
	// `next`. A stream may also start at `next`, and waits there.
	ReasonOutOfRange Reason = "OFFSET_OUT_OF_RANGE"
	// ReasonTopicNotFound means that the topic does not exist, or its id is not your `topic_id`. Create it explicitly: a write
	// creates no topic with `topics.create = false`, or within an hour of its deletion.
	ReasonTopicNotFound Reason = "TOPIC_NOT_FOUND"
	// ReasonTopicExists means that a topic of that name exists already. With `If-None-Match: *`, HTTP returns 412.
	ReasonTopicExists Reason = "TOPIC_EXISTS"
	// ReasonTopicLimit means that the topic was not created. If `limit` is `creations_per_minute`, wait. `share` is your
	// principal's quota, and `max` and `state` are the cluster's. Raise the limit as the message says, or delete unused topics.
	ReasonTopicLimit Reason = "TOPIC_LIMIT"
	// ReasonPartitioned means that the call needs one partition of a topic that has several. Use a name like `orders:0`. A read
	// or a condition also gets this error if a trim or a size limit may have deleted a newer record of the key in another
	// partition.
	ReasonPartitioned Reason = "PARTITIONED"
	// ReasonAppendOnly means that the call could delete records of an append-only topic. Erase single records, or first turn off
	// append-only.
	ReasonAppendOnly Reason = "APPEND_ONLY"
)

// Keys.
const (
	// ReasonKeyNotFound means that the key has no record, or is deleted or expired. With `erased`, its newest record is erased,
	// and HTTP returns 410.
	ReasonKeyNotFound Reason = "KEY_NOT_FOUND"
	// ReasonKeysDisabled means that the call needs a topic with keys. Run `logd topic set -keys history`. With `missing`, the
	// topic does not exist: run `logd topic create -keys history`.
	ReasonKeysDisabled Reason = "KEYS_DISABLED"
	// ReasonCompacted means that there is no record at `offset`: compaction has removed it, its transaction was aborted, or a
	// restore has left it out. Continue at `next`.
	ReasonCompacted Reason = "COMPACTED"
	// ReasonTombstonesMissed means that tombstones after `offset` have expired unread. Discard what you have read, and start
	// from the beginning. A higher `tombstone_age` gives readers more time. If `why` is `replaced`, a restore has undone records that
	// the cursor may have read.
	ReasonTombstonesMissed Reason = "TOMBSTONES_MISSED"
)

// Cursors, queues and groups.
const (
	// ReasonCursorMoved means that your `done` token is no longer valid. The cursor was rewound, deleted or taken over, another
	// reader has finished a part of your batch, or a restore has lost the record. Continue without a token.
	ReasonCursorMoved Reason = "CURSOR_MOVED"
	// ReasonAlreadyDone means that the input of an exactly-once append was finished before, or a redrive leaves out a dead
	// letter and says `why`. Continue with the next input.
	ReasonAlreadyDone Reason = "ALREADY_DONE"
	// ReasonCursorNotFound means that the topic has no cursor of that `name`.
	ReasonCursorNotFound Reason = "CURSOR_NOT_FOUND"
	// ReasonQueueNotFound means that the topic has no queue of that `name`. With `queues.create = false`, create it first. If it
	// was deleted, or `why` is `replaced` after a restore, drop its receipts.
	ReasonQueueNotFound Reason = "QUEUE_NOT_FOUND"
	// ReasonGroupNotFound means that no Kafka group has that `name`. See `logd group list`.
	ReasonGroupNotFound Reason = "GROUP_NOT_FOUND"
	// ReasonJobsLost means that the queue has dropped its oldest `jobs`, which would have made its topic refuse writes.
	// `keep_unfinished` prevents that. One receive fails to tell you, so report the loss and receive again.
	ReasonJobsLost Reason = "JOBS_LOST"
	// ReasonConsumerLimit means that a quota for cursors and queues is full, which `limit` names as for topics. `max` refers to
	// the queue's topic of dead letters. If `limit` is `jobs`, too many jobs wait: let workers catch up, cancel jobs, or raise
	// `queues.max_jobs`.
	ReasonConsumerLimit Reason = "CONSUMER_LIMIT"
)

// Errors that need an operator.
const (
	// ReasonPositionUnknown means that your `logd-position` comes from another cluster or a lost log. Start a new session. With
	// `seen`, the nodes were restored from an older copy: restart the proxy to serve that copy.
	ReasonPositionUnknown Reason = "POSITION_UNKNOWN"
	// ReasonOtherCluster means that the proxy serves the cluster `served`, but finds only nodes of `found`. If you have replaced
	// the cluster, restart the proxy with the new id in `cluster_id`.
	ReasonOtherCluster Reason = "OTHER_CLUSTER"
	// ReasonResumeFailed means that the proxy could not resume a stream at the right offset. Report a bug, with the node's log.
	ReasonResumeFailed Reason = "RESUME_FAILED"
)

// Errors that a proxy handles for you.
const (
	// ReasonNotLeader means that the node is a follower. Call the `leader` at `address`. Both are empty during an election.
	ReasonNotLeader Reason = "NOT_LEADER"
	// ReasonBehind means that the follower does not have the record yet. Wait, or ask another node.
	ReasonBehind Reason = "BEHIND"
	// ReasonSequenceGap means that a proxy's batch does not follow the last one that the node has accepted from it.
	ReasonSequenceGap Reason = "SEQUENCE_GAP"
	// ReasonFenced means that a proxy's batch has an outdated producer epoch.
	ReasonFenced Reason = "FENCED"
	// ReasonUnknownProducer means that the log has forgotten a proxy's producer id, or never knew it.
	ReasonUnknownProducer Reason = "UNKNOWN_PRODUCER"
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
