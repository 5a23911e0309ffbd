package produce

import (
	"fmt"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// MaxKafkaMessage is the size of the largest message with a Kafka client's batch. It exceeds the largest batch, so that a batch
// somewhat too large is refused by itself, and not with its stream.
const MaxKafkaMessage = record.MaxKafkaBatch + 1<<20

// maxLengthBytes is the most that the length before a record takes. record.Overhead includes it.
const maxLengthBytes = 4

// recordLimit returns the size of the largest record that a group may have. For a Kafka client, the replica then applies the
// limit of the topic. An operator who has lowered log.max_record_size means every protocol.
func (s *Service) recordLimit(group []record.Part) int {
	if group[0].Kafka == nil || s.MaxRecordBytes < record.MaxBytes {
		return s.MaxRecordBytes
	}
	return record.MaxLargeBytes
}

// isKafkaBatch reports whether a batch is from Kafka's clients. It goes by the first group.
func isKafkaBatch(parts []record.Part) bool { return len(parts) > 0 && parts[0].Kafka != nil }

// checkOneKind refuses a batch with groups both of Kafka's clients and of others, since their size limits differ.
func checkOneKind(parts []record.Part) error {
	for at, group := range record.Groups(parts) {
		if isKafkaBatch(group) != isKafkaBatch(parts) {
			return apierr.Invalid{Field: fmt.Sprintf("parts[%d].kafka", at), Why: "all groups of a batch must set it, or none"}
		}
	}
	return nil
}

// permitTransaction refuses a batch in a transaction whose id the caller may not use.
func permitTransaction(by call.Caller, k *record.KafkaBatch) error {
	if k.TransactionalID == "" {
		return nil
	}
	if !k.IsIdempotent() {
		return apierr.Invalid{Field: kafkaerr.FieldProducerID, Why: "a batch in a transaction must have one"}
	}
	if err := by.PermitTransaction(k.TransactionalID); err != nil {
		// As a denial, it would reach the client as one of the topic.
		return apierr.Invalid{Field: kafkaerr.FieldTransactionalID, Why: kafkaerr.Message(err)}
	}
	return nil
}

// checkKafkaGroup refuses a group before its records are stored, which can make tiny ones ten times as large.
func checkKafkaGroup(group []record.Part, bytesLeft int) error {
	if k := group[0].Kafka; k.IsIdempotent() && (k.Epoch < 0 || k.Sequence < 0) {
		return apierr.Invalid{Field: "kafka", Why: fmt.Sprintf("a batch with a producer id has the epoch %d and the sequence %d; neither may be negative", k.Epoch, k.Sequence)}
	}
	size := int64(partBytes(group))
	for i := range group {
		if group[i].Delete {
			return apierr.Invalid{Field: "delete", Why: "a Kafka batch deletes a key with a null value"}
		}
		size += int64(group[i].Count) * (record.Overhead - maxLengthBytes)
	}
	if size > int64(bytesLeft) {
		return apierr.Invalid{Field: "records", IsTooLarge: true, Why: fmt.Sprintf("a batch of %d bytes exceeds the limit of %d; send smaller batches", size, bytesLeft)}
	}
	return nil
}

// appendTimeOf returns the timestamp that the records of a Kafka batch have got in a topic with LogAppendTime, or 0. For a
// repeated batch that is the time of its first attempt, unless this node cannot look it up at once.
func (s *Service) appendTimeOf(partition string, p replica.PartResult) int64 {
	if p.AppendTime == 0 || !p.Duplicate {
		return p.AppendTime
	}
	t, err := s.Catalog.Find(partition)
	if err != nil {
		return 0
	}
	_, appended, _ := s.Catalog.Records.Locate(t.NoWait(), p.Offset)
	return appended
}
