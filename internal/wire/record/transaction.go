package record

// The limits on Kafka's transactions that clients can meet.
const (
	// MaxTransactionalID is the length of the longest transactional id. Connect's and Flink's ids have about a hundred bytes.
	MaxTransactionalID = 512
	// MaxTransactionPartitions is how many partitions one transaction may write to.
	MaxTransactionPartitions = 10_000
)

// OutcomesTopicID is the id under which the log and the packs store the outcomes of transactions. No topic has it, so
// whatever goes by topics takes those batches for the remains of a deleted one.
const OutcomesTopicID = 1<<63 - 1

// Transaction names one transaction of a Kafka producer. A mirror's copy keeps the name. The zero value stands for none.
type Transaction struct {
	ProducerID int64
	Opened     uint64 // the index of the entry that has opened it, in the cluster to which the producer wrote
}
