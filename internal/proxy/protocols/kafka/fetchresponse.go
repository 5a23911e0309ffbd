package kafka

import (
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// fetchItemBytes is more than a response needs for itself, a topic or a partition, besides names and records.
const fetchItemBytes = 48

// partitionResult is what a response to a Fetch says about one partition.
type partitionResult struct {
	code         int16
	next, lowest int64
	undecided    int64 // how many offsets before next the readers wait
	records      net.Buffers
}

// failedPartition has the offsets -1 (KF8).
func failedPartition(code int16) partitionResult {
	return partitionResult{code: code, next: -1, lowest: -1}
}

// refuse returns a response in which every requested partition has an error.
func (f *fetchCall) refuse(code int16) response {
	return encodeFetch(f.asked, f.version, slices.Repeat([]partitionResult{failedPartition(code)}, len(f.indexes)))
}

// respond returns the response with a node's records. It takes over their memory.
func (f *fetchCall) respond(got *consume.ScatteredPartitions) response {
	results := make([]partitionResult, len(f.indexes))
	for i, p := range got.Summary.GetPartitions() {
		result := partitionResult{next: int64(p.GetNext()), lowest: int64(p.GetLowest()), undecided: int64(p.GetUndecided()), records: got.Records[i]}
		if err := kafkaerr.FromProto(p.GetError()); err != nil {
			topic := &f.asked.Topics[f.node.Partitions[i].GetTopic()]
			result = failedPartition(f.code(err, f.topicInLog(topic)))
		}
		results[f.indexes[i]] = result
	}
	resp := encodeFetch(f.asked, f.version, results)
	resp.memory += got.Memory()
	resp.free = got.Free
	return resp
}

// encodeFetch returns the response to a request. results has the partitions of all its topics, in their order.
//
// kmsg would copy the records. Here they stay where they are, and only the fields between them are written. A test
// compares the bytes with those of kmsg in every version that the listener serves.
func encodeFetch(asked *kmsg.FetchRequest, version int16, results []partitionResult) *encoded {
	size := fetchItemBytes * (1 + len(asked.Topics) + len(results))
	for i := range asked.Topics {
		size += len(asked.Topics[i].Topic)
	}
	e := fetchEncoder{version: version, readsCommitted: asked.IsolationLevel != 0, fields: make([]byte, 0, size)}
	e.fields = kbin.AppendInt32(e.fields, 0) // the throttle time
	if version >= 7 {
		e.fields = kbin.AppendInt16(e.fields, 0) // the error
		e.fields = kbin.AppendInt32(e.fields, 0) // the session
	}
	e.addLength(len(asked.Topics))
	for i := range asked.Topics {
		topic := &asked.Topics[i]
		e.addTopic(topic, results[:len(topic.Partitions)])
		results = results[len(topic.Partitions):]
	}
	e.endStruct()
	e.endPiece()
	return &encoded{pieces: e.pieces, memory: size}
}

// fetchEncoder builds the pieces of a response to a Fetch.
type fetchEncoder struct {
	version        int16
	readsCommitted bool
	pieces         net.Buffers
	fields         []byte // what follows the pieces so far
}

func (e *fetchEncoder) addTopic(topic *kmsg.FetchRequestTopic, results []partitionResult) {
	switch {
	case e.version >= fetchByIDVersion:
		e.fields = kbin.AppendUuid(e.fields, topic.TopicID)
	case e.isFlexible():
		e.fields = kbin.AppendCompactString(e.fields, topic.Topic)
	default:
		e.fields = kbin.AppendString(e.fields, topic.Topic)
	}
	e.addLength(len(results))
	for i := range results {
		e.addPartition(topic.Partitions[i].Partition, &results[i])
	}
	e.endStruct()
}

func (e *fetchEncoder) addPartition(index int32, result *partitionResult) {
	e.fields = kbin.AppendInt32(e.fields, index)
	e.fields = kbin.AppendInt16(e.fields, result.code)
	e.fields = kbin.AppendInt64(e.fields, result.next)                  // the high watermark
	e.fields = kbin.AppendInt64(e.fields, result.next-result.undecided) // the last stable offset
	if e.version >= 5 {
		e.fields = kbin.AppendInt64(e.fields, result.lowest)
	}
	abortedTransactions := -1 // null
	if e.readsCommitted && result.code == 0 {
		abortedTransactions = 0
	}
	e.addLength(abortedTransactions)
	if e.version >= 11 {
		e.fields = kbin.AppendInt32(e.fields, -1) // no preferred replica
	}
	e.addLength(totalBytes(result.records)) // never null, on which some clients fail
	if len(result.records) > 0 {
		e.endPiece()
		e.pieces = append(e.pieces, result.records...)
	}
	e.endStruct()
}

func (e *fetchEncoder) isFlexible() bool { return e.version >= 12 }

// addLength adds the length of an array or of bytes. -1 stands for null.
func (e *fetchEncoder) addLength(n int) {
	if e.isFlexible() {
		e.fields = kbin.AppendUvarint(e.fields, uint32(n+1))
	} else {
		e.fields = kbin.AppendInt32(e.fields, int32(n))
	}
}

func (e *fetchEncoder) endStruct() {
	if e.isFlexible() {
		e.fields = append(e.fields, 0) // no tagged fields
	}
}

func (e *fetchEncoder) endPiece() {
	if len(e.fields) > 0 {
		e.pieces = append(e.pieces, e.fields)
		e.fields = e.fields[len(e.fields):]
	}
}
