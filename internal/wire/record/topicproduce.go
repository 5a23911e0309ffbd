package record

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// MaxProduceBatch bounds the records of a log.v1.ProduceBatchRequest, in bytes.
	MaxProduceBatch = 1 << 20
	// Overhead is how many bytes each record counts towards MaxProduceBatch besides its own. It covers the
	// length and the timestamp with which the log stores the record.
	Overhead = 16
)

// Field numbers of log.v1.TopicProduceRequest, log.v1.ProduceBatchRequest and log.v1.TopicRecords.
const (
	requestTopic    = 2
	requestExpected = 3
	requestDone     = 4

	batchRequestDone = 2

	recordsTopic    = 1
	recordsRecords  = 2
	recordsExpected = 3
)

var (
	topicRequestSchema = schema{protowire.BytesType, protowire.BytesType, protowire.VarintType, protowire.BytesType}
	batchRequestSchema = schema{protowire.BytesType, protowire.BytesType}
	topicRecordsSchema = schema{protowire.BytesType, protowire.BytesType, protowire.VarintType}
)

// TopicRequest is a log.v1.TopicProduceRequest.
type TopicRequest struct {
	Topic       string
	Record      []byte // unchecked, as OfRequest returns it
	Expected    Offset // the offset that the record must get, if Conditional
	Conditional bool
	Done        *Mark // nil: the request finishes no record of a cursor or queue
}

// ParseTopicProduce decodes a TopicProduceRequest and checks the name of its topic. lastTopic is the Topic of an
// earlier result, or empty. If the request names the same topic, that string is reused, which saves an allocation.
// The error is a *StructureError or an *InvalidError.
func ParseTopicProduce(req []byte, lastTopic string) (r TopicRequest, err error) {
	r.Record, err = OfRequest(req)
	if err != nil {
		return r, err
	}
	err = topicRequestSchema.each(req, func(num protowire.Number, data []byte, n uint64) (err error) {
		switch num {
		case requestTopic:
			r.Topic = lastTopic
			return setTopic(&r.Topic, data)
		case requestExpected:
			r.Expected = Offset(n)
			r.Conditional = true
		case requestDone:
			r.Done, err = parseDone(data)
		}
		return err
	})
	if err == nil && r.Topic == "" {
		err = CheckTopic("")
	}
	return r, err
}

// ParseProduceBatch decodes a log.v1.ProduceBatchRequest into one group of parts. It checks the topic names, the limits
// of a batch, and each record, including its size against the given limit. It copies the records, since a batch has no
// protobuf tags between them. It adds no timestamps. The error is a *StructureError or an *InvalidError.
func ParseProduceBatch(req []byte, limit int) ([]Part, error) {
	return parseGroup(req, limit, Overhead, (*batchParser).part)
}

// ParseTopicRecords decodes a log.v1.TopicRecords, with the checks of ParseProduceBatch. It copies the records to the start
// of buf, for which a capacity of len(req) is enough.
func ParseTopicRecords(buf, req []byte, limit int) (Part, error) {
	b := batchParser{limit: limit, overhead: Overhead, records: buf[:0]}
	p, err := b.part(req)
	if e, ok := errors.AsType[*InvalidError](err); ok && e.Field == "records[0]" {
		// A program gets the same field whether or not its client library sends batches.
		return p, restate(err, "record", e.Why)
	}
	return p, err
}

func parseGroup(req []byte, limit, overhead int, parsePart func(*batchParser, []byte) (Part, error)) ([]Part, error) {
	b := batchParser{limit: limit, overhead: overhead, records: make([]byte, 0, min(len(req), MaxProduceBatch))}
	var parts []Part
	var done *Mark
	err := batchRequestSchema.each(req, func(num protowire.Number, data []byte, _ uint64) (err error) {
		if num == batchRequestDone {
			done, err = parseDone(data)
			return err
		}
		if len(parts) == MaxParts {
			return errTooManyParts
		}
		p, err := parsePart(&b, data)
		if err != nil {
			return inPart(len(parts), err)
		}
		p.Joined = len(parts) > 0
		parts = append(parts, p)
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case len(parts) == 0:
		return nil, &InvalidError{"parts", "a batch must have at least one part"}
	}
	parts[0].Done = done
	return parts, nil
}

// batchParser gathers the records of a ProduceBatchRequest.
type batchParser struct {
	limit    int    // largest allowed record, in bytes
	overhead int    // what each record counts besides its own bytes
	records  []byte // the records of all parts so far
	counted  int    // towards MaxProduceBatch
}

// part decodes a log.v1.TopicRecords.
func (b *batchParser) part(msg []byte) (p Part, err error) {
	begin := len(b.records)
	err = topicRecordsSchema.each(msg, func(num protowire.Number, data []byte, n uint64) error {
		switch num {
		case recordsTopic:
			return setTopic(&p.Topic, data)
		case recordsRecords:
			if err := b.add(data); err != nil {
				return restate(err, fmt.Sprintf("records[%d]", p.Count), err.Error())
			}
			p.Count++
		case recordsExpected:
			p.Expected = Offset(n)
			p.Conditional = true
		}
		return nil
	})
	if err != nil {
		return p, err
	}
	// All parts share one buffer. With spare capacity, an append to this part would overwrite the next.
	p.Records = b.records[begin:len(b.records):len(b.records)]
	return p, p.checkComplete()
}

// add checks rec and appends it to b.records.
func (b *batchParser) add(rec []byte) error {
	if _, err := checkSized(rec, b.limit); err != nil {
		return err
	}
	b.counted += len(rec) + b.overhead
	if b.counted > MaxProduceBatch {
		return fmt.Errorf("with this record the batch exceeds the limit of %d bytes, including %d bytes of overhead per record; split the batch", MaxProduceBatch, b.overhead)
	}
	b.records = AppendToBatch(b.records, rec)
	return nil
}
