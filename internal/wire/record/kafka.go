package record

import "google.golang.org/protobuf/encoding/protowire"

const (
	// MaxKafkaBatch is the size of the largest batch of a Kafka client, as records with their Overhead.
	MaxKafkaBatch = 16 << 20
	// KafkaPartBytes is the size at which such a batch continues in a joined part. A larger record has a part to itself.
	KafkaPartBytes = 512 << 10
)

// Field numbers of log.v1.Record and log.v1.Header, for translating Kafka's records without decoding them.
const (
	FieldValue     = fieldValue
	FieldKey       = fieldKey
	FieldTimestamp = fieldTimestamp
	FieldEmptyKey  = 2043
	FieldNullValue = 2044
	FieldTombstone = fieldTombstone

	FieldHeaderKey       = fieldHeaderKey
	FieldHeaderValue     = fieldHeaderValue
	FieldHeaderNullValue = 2047
)

// KafkaBatch marks a group of parts as the batch of a Kafka client.
type KafkaBatch struct {
	ProducerID int64 // negative: the producer is not idempotent
	Epoch      int16
	Sequence   int32 // of the first record
	// HasPredecessor says that the client's connection has an earlier batch of this producer, epoch and partition that has
	// not succeeded.
	HasPredecessor bool
	// SentBytes is the size of the batch as the client has encoded and compressed it, or 0 if the proxy does not say.
	// Only the leader needs it, so entries lack it.
	SentBytes uint32
	// IsCompressed says that the client has compressed the batch. Entries lack it too.
	IsCompressed bool
	// AppendTime is the time that the leader has given to the records in place of their own, or 0. Only its response needs it.
	AppendTime int64
	// Principal is the hash of the client's name. The leader sets it.
	Principal uint64

	// TransactionalID is set if the batch belongs to a transaction. Only the leader needs it, so entries lack it.
	TransactionalID string
	// Opened is the Transaction.Opened of such a batch, and otherwise 0. The leader sets it.
	Opened uint64
}

// IsIdempotent reports whether the cluster checks the batch's sequence.
func (k *KafkaBatch) IsIdempotent() bool { return k != nil && k.ProducerID >= 0 }

// Field numbers of node.v1.KafkaBatch.
const (
	kafkaProducerID = iota + 1
	kafkaEpoch
	kafkaSequence
	kafkaHasPredecessor
	kafkaSentBytes
	kafkaIsCompressed
	kafkaTransactionalID
)

var kafkaSchema = schema{
	protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType, protowire.VarintType,
	protowire.BytesType,
}

// append appends a node.v1.KafkaBatch with its length.
func (k *KafkaBatch) append(b []byte) []byte {
	msg := appendNumber(make([]byte, 0, 44), kafkaProducerID, uint64(k.ProducerID))
	msg = appendNumber(msg, kafkaEpoch, uint64(k.Epoch))
	msg = appendNumber(msg, kafkaSequence, uint64(k.Sequence))
	msg = appendNumber(msg, kafkaHasPredecessor, protowire.EncodeBool(k.HasPredecessor))
	msg = appendNumber(msg, kafkaSentBytes, uint64(k.SentBytes))
	msg = appendNumber(msg, kafkaIsCompressed, protowire.EncodeBool(k.IsCompressed))
	if k.TransactionalID != "" {
		msg = protowire.AppendString(protowire.AppendTag(msg, kafkaTransactionalID, protowire.BytesType), k.TransactionalID)
	}
	return protowire.AppendBytes(b, msg)
}

// mergeKafka decodes a node.v1.KafkaBatch into p.Kafka.
func (p *Part) mergeKafka(msg []byte) error {
	if p.Kafka == nil {
		p.Kafka = new(KafkaBatch)
	}
	return kafkaSchema.each(msg, func(num protowire.Number, data []byte, n uint64) error {
		switch num {
		case kafkaProducerID:
			p.Kafka.ProducerID = int64(n)
		case kafkaEpoch:
			p.Kafka.Epoch = int16(n)
		case kafkaSequence:
			p.Kafka.Sequence = int32(n)
		case kafkaHasPredecessor:
			p.Kafka.HasPredecessor = n != 0
		case kafkaSentBytes:
			p.Kafka.SentBytes = uint32(n)
		case kafkaIsCompressed:
			p.Kafka.IsCompressed = n != 0
		case kafkaTransactionalID:
			p.Kafka.TransactionalID = string(data)
		}
		return nil
	})
}

// KafkaSettings holds the settings that Kafka's clients have given to a topic: a line name=value for each, sorted by name.
type KafkaSettings string

// MaxKafkaSettings is the size of the largest KafkaSettings.
const MaxKafkaSettings = 2 << 10
