package batcher

import (
	"cmp"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// The batcher returns the kinds of package apierr. Only a TopicError and a LookupError are translated by the server, which
// adds what the caller may know of the cluster.

// TopicError refuses a group of parts, or a change of a topic. Nothing was appended or changed.
type TopicError struct {
	Topic   string
	Verdict machine.Verdict
	Part    int // the index, in its batch, of the part that caused the refusal
	// For a Conflict, Expected is the offset that the part required, and Next is the offset that it would have got.
	// For KeyReused, Next is the offset of a record with the request id. For Partitioned, it is the number of partitions.
	Expected, Next record.Offset
	// ExpectsKeyOffset says that the part has a condition on the offset of its key's newest record.
	ExpectsKeyOffset bool
}

// Refusal returns the error of a verdict on a change; nil if it is accepted.
func Refusal(name string, v machine.Verdict) error {
	if v == machine.Accepted {
		return nil
	}
	return cmp.Or[error](mirrorRefusal(name, v), &TopicError{Topic: name, Verdict: v})
}

func (e *TopicError) Error() string {
	return fmt.Sprintf("topic %q: %s", e.Topic, cmp.Or(e.Why(), e.Verdict.String()))
}

// Why returns advice for people, or "" if the verdict says everything.
func (e *TopicError) Why() string {
	switch e.Verdict {
	case machine.Deleted:
		return "it was deleted within the last hour; recreate it with logd topic create"
	case machine.NotCreated:
		return "only an administrator creates topics in this cluster (topics.create), with logd topic create"
	case machine.OtherPartitions:
		return "it has just been deleted or created with other partitions; retry"
	case machine.HasOpenRecords:
		return "a Kafka transaction has open records there; retry when it has ended, which 'logd transaction list' shows"
	case machine.RefusesTransactions:
		return `append-only topics, dead letters and "default" take no transactions, since an abort would leave a hole; use another topic`
	case machine.TransactionsFull:
		return "open and aborted transactions fill the cluster's table, or this principal's share of it; retry, or use shorter transactions"
	case machine.Restoring:
		return "it is being restored; retry. If logd topic restore no longer runs, repeat it, or end it with -abort"
	case machine.InUse:
		return "a queue sends its dead letters there; delete the queue first, which loses its jobs"
	case machine.TooMany:
		return "the cluster has as many topics as topics.max allows; raise it, or delete unused topics with their records"
	case machine.StateFull:
		return "the cluster's table of topics, cursors and queues is full (1.8 MB); delete unused ones with all they hold"
	case machine.ShareFull:
		return "the topics, cursors and queues of this principal fill its quota, a tenth of the cluster's table; delete unused ones with all they hold"
	}
	return ""
}

// mirrorRefusal returns the error of a verdict about mirrors, or nil for another verdict. It is a
// *record.InvalidError, which proxies of every version take as final and as certainly not appended.
func mirrorRefusal(topic string, v machine.Verdict) error {
	var why string
	switch v {
	case machine.Mirrored:
		why = "is a mirror's copy: write to the source cluster, or fail over with logd mirror promote"
	case machine.Sealed:
		why = "is sealed, because another cluster takes over: write to that one"
	case machine.NotFollowing:
		why = "accepts no records from this mirror: the cluster is promoted, or never followed that source"
	case machine.NotEmpty:
		why = "has records, or is beyond that offset: only an empty topic can be started, and only forwards"
	default:
		return nil
	}
	return &record.InvalidError{Field: "topic", Why: fmt.Sprintf("%q %s", topic, why)}
}
