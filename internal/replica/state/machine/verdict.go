package machine

// Verdict is what the machine decided about a batch, a part, a mark, or a change.
type Verdict uint8

// The verdicts. Only accepted records get offsets.
const (
	Accepted        Verdict = iota
	Duplicate               // it is in the log already
	Gap                     // its sequence is not the next one of its producer
	Fenced                  // its producer has a newer epoch
	UnknownProducer         // it continues a producer that the machine does not remember

	Repeated      // the part was accepted when its batch was first applied; the offset index has its offset
	RefusedBefore // the part was refused when its batch was first applied, for a reason that no longer holds
	Refused       // the leader had refused the part
	KeyReused     // the machine knows the request id for some parts of the group only
	Conflict      // the part would not get the offset that it expects
	NotFound      // the topic to change does not exist
	Exists        // the topic to create exists
	Deleted       // the topic was deleted recently
	NotCreated    // Limits.NoCreate forbids creating the topic
	TooMany       // Limits.Max is reached
	TooFast       // Limits.PerMinute is reached
	StateFull     // MaxTopicBytes is reached
	ShareFull     // the creator has used up its tenth of MaxTopicBytes
	InUse         // the topic to delete takes the dead letters of a queue

	NoConsumer   // the cursor or queue to change does not exist
	Shrinks      // the change would lower MaxOpen in format 2
	Moved        // the mark is for another epoch, or its consumer is deleted
	NotDelivered // the offset lies beyond every record that the consumer can have received
	AlreadyDone  // the record of the mark is finished
	Stale        // the attempt of the mark is over

	Mirrored     // only a mirror writes the topic
	Sealed       // the topic takes no records, because another cluster takes over
	NotFollowing // the cluster does not follow the mirror's source, or no longer
	NotEmpty     // the topic to start has records, or a higher offset

	TooManyCursors  // Limits.Cursors is reached
	TooManyQueues   // Limits.Queues is reached
	TopicShareFull  // the creator has as many topics as Limits.Share allows
	CursorShareFull // the creator has as many cursors as Limits.Share allows
	QueueShareFull  // the creator has as many queues as Limits.Share allows

	OtherRecords // the request id belongs to records with another digest

	KeyTaken    // the job is blocked instead of leased
	TooManyJobs // Limits.Jobs permits no further row of this kind

	TooManyErasures // manifest.MaxErasures is reached
	TopicFull       // the topic's jobs take too much space

	NoKeys         // the part needs a topic with keys
	KeyConflict    // the condition on its key does not hold
	LookupOutdated // the leader's lookup has failed, or has missed records
	CompactsJobs   // a queue would use a topic that keeps only the newest record of each key

	AppendOnly  // the change or the part could delete records of an append-only topic
	LacksWriter // the leader has prepared the part before its topic became append-only

	Partitioned      // the part needs one partition, but has the bare name of a topic with several
	OtherPartitions  // the leader has prepared the part for an earlier topic of its name, or for none
	CannotGrow       // the topic cannot get that many partitions
	OnePartitionOnly // the queue's settings exclude several partitions
	NullKey          // a Kafka record without a key is for a topic that keeps the newest of each
	KeysChanged      // the leader has prepared a Kafka batch for another mode of keys

	UnknownMember  // the group lacks the member
	OldGeneration  // the group has another generation
	InstanceFenced // another member has taken the instance id
	Rebalancing    // the group awaits its assignments
	GroupNotEmpty  // the change needs a group without members
	GroupsFull     // a limit of groups is reached

	OldTicket           // another call about the transactional id has run since the caller's last one
	PreviousEpoch       // the producer has lost its epoch to a timeout, or to its own call
	NotInTransaction    // no transaction is open, it lacks the partition, or it has ended the other way
	TransactionsFull    // a limit that all transactions share is reached
	TransactionTooLarge // a limit of one transaction is reached
	RefusesTransactions // the topic cannot have holes
	HasOpenRecords      // the change must wait for the end of a transaction

	Restoring // logd topic restore has not finished the topic
)

var verdictNames = [...]string{
	Accepted: "accepted", Duplicate: "duplicate", Gap: "gap", Fenced: "fenced", UnknownProducer: "unknown producer",
	Repeated: "repeated", RefusedBefore: "refused before", Refused: "refused", KeyReused: "request id reused", Conflict: "conflict",
	NotFound: "not found", Exists: "exists", Deleted: "deleted", NotCreated: "creation forbidden",
	TooMany: "too many topics", TooFast: "too many creations", StateFull: "state full", ShareFull: "share full",
	InUse: "in use", NoConsumer: "does not exist", Shrinks: "max_in_flight cannot be lowered", Moved: "moved or deleted",
	NotDelivered: "never delivered", AlreadyDone: "already done", Stale: "stale",
	Mirrored: "mirrored", Sealed: "sealed", NotFollowing: "not following", NotEmpty: "not empty",
	TooManyCursors: "too many cursors", TooManyQueues: "too many queues",
	TopicShareFull: "share of topics full", CursorShareFull: "share of cursors full", QueueShareFull: "share of queues full",
	OtherRecords: "request id of other records", KeyTaken: "key taken", TooManyJobs: "too many jobs",
	TooManyErasures: "too many erasures", TopicFull: "full",
	NoKeys: "has no keys", KeyConflict: "key conflict", LookupOutdated: "lookup outdated", CompactsJobs: "compaction would delete jobs",
	AppendOnly: "append-only", LacksWriter: "lacks its writer",
	Partitioned: "partitioned", OtherPartitions: "other partitions", CannotGrow: "cannot grow", OnePartitionOnly: "needs one partition",
	NullKey: "null key", KeysChanged: "keys changed",
	UnknownMember: "unknown member", OldGeneration: "old generation", InstanceFenced: "instance fenced",
	Rebalancing: "rebalancing", GroupNotEmpty: "group not empty", GroupsFull: "groups full",
	OldTicket: "old ticket", PreviousEpoch: "previous epoch", NotInTransaction: "not in a transaction",
	TransactionsFull: "transactions full", TransactionTooLarge: "transaction too large",
	RefusesTransactions: "refuses transactions", HasOpenRecords: "has open records",
	Restoring: "being restored",
}

// String returns the name that inspect commands show.
func (v Verdict) String() string { return verdictNames[v] }
