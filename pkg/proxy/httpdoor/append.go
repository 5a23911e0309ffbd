package httpdoor

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

const (
	linesType = "application/x-ndjson"
	// atomicLines is the number of lines up to which a body is never split into several batches.
	atomicLines = 64
	// batchLines is the maximum number of lines in a batch. A repeated request must be split at the same lines, even by
	// a proxy of another version, so this number must not change.
	batchLines = 1000
)

// appendResult is the answer to an append.
type appendResult struct {
	Topic  string         `json:"topic"`
	Offset record.Offset  `json:"offset"` // the offset of the first record
	Count  int            `json:"count,omitempty"`
	Last   *record.Offset `json:"last_offset,omitempty"`
}

func (x *exchange) appendRecords(ctx context.Context) error {
	x.door.cfg.Enter()
	defer x.door.cfg.Leave()
	expected, done := x.params.number("expected_offset"), x.params.Get("done")
	if done == "" && x.params.Has("done") {
		x.params.refuse("done", "is empty; give the token of a cursor or a queue, or omit the parameter")
	}
	if x.r.Header["Logd-Done"] != nil || x.r.Header["Logd-Receipt"] != nil {
		x.params.refuse("done", "belongs in the query, not in a header")
	}
	if x.r.Header["Logd-Expected-Offset"] != nil {
		x.params.refuse("expected_offset", "belongs in the query, not in a header")
	}
	rec, err := recordOfHeaders(x.r.Header)
	if err != nil {
		return err
	}
	switch mediaTypeOf(x.r) {
	case linesType, "application/ndjson", "application/jsonl":
		if len(rec.GetKey())+len(rec.GetHeaders()) > 0 {
			return apierr.Invalid{Why: "JSON lines have their own keys and headers: leave out Logd-Key and Logd-Header-*"}
		}
		return x.appendLines(ctx, expected, done)
	}
	if rec.Value, err = x.readBody(record.MaxProduceBatch); err != nil {
		return err
	}
	req := &logv1.TopicProduceRequest{Topic: x.topic, Record: rec, ExpectedOffset: expected, Done: done}
	var resp logv1.ProduceResponse
	if err := x.call(ctx, logv1.Topics_Produce_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, appendResult{Topic: x.topic, Offset: record.Offset(resp.GetOffset())})
}

// appendLines appends the body's lines, batch after batch. It parses all before it appends any.
func (x *exchange) appendLines(ctx context.Context, expected *uint64, done string) error {
	text, err := x.readText(maxLinesBytes)
	if err != nil {
		return err
	}
	batches, err := x.door.splitIntoBatches(text)
	if err != nil {
		return err
	}
	if done != "" && len(batches) > 1 {
		return invalidAs(http.StatusRequestEntityTooLarge, "with done, the lines must fit into one batch: %d lines, %d bytes", batchLines, record.MaxProduceBatch)
	}
	result := appendResult{Topic: x.topic}
	for i, b := range batches {
		part := &logv1.TopicRecords{Topic: x.topic}
		part.ProtoReflect().SetUnknown(b.records) // Marshal writes unknown fields unchanged
		if expected != nil {
			part.ExpectedOffset = new(*expected + uint64(result.Count))
		}
		first, err := x.appendBatch(ctx, i, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}, Done: done})
		if err != nil {
			p := problemOf(err)
			p.Count = &result.Count
			return p
		}
		if i == 0 {
			result.Offset = first
		}
		result.Count += b.count
		result.Last = new(first + record.Offset(b.count) - 1)
	}
	return x.answer(http.StatusOK, result)
}

// appendBatch appends batch number i of the body, and returns its first offset. If a limit refuses a batch after the
// first, it waits and retries, as a stream does. Otherwise a body larger than a rate limit's burst could never be
// appended.
func (x *exchange) appendBatch(ctx context.Context, i int, req *logv1.ProduceBatchRequest) (record.Offset, error) {
	if md, _ := metadata.FromIncomingContext(ctx); i > 0 && len(md[record.MetadataRequestID]) == 1 {
		md.Set(record.MetadataRequestID, fmt.Sprintf("%x/%d", sha256.Sum256([]byte(md[record.MetadataRequestID][0])), i))
		ctx = metadata.NewIncomingContext(ctx, md)
	}
	waitCtx, cancel := x.untilDrain(ctx)
	defer cancel(nil)
	for deadline := time.Now().Add(x.door.timeout); ; {
		if i > 0 && x.door.draining.Err() != nil {
			return 0, apierr.Draining{}
		}
		var resp logv1.ProduceBatchResponse
		err := x.call(ctx, logv1.Topics_ProduceBatch_FullMethodName, req, &resp)
		if err == nil {
			return record.Offset(resp.GetOffsets()[0]), nil
		}
		info, _ := apierr.From(err)
		if i == 0 || info.Reason != apierr.ReasonOverloaded || info.RetryAfter() > time.Until(deadline) {
			return 0, err
		}
		if err := wait.Sleep(waitCtx, max(info.RetryAfter(), time.Millisecond)); err != nil {
			return 0, err
		}
	}
}

// batch has the records of one ProduceBatch. They stay encoded, since small records take ten
// times the memory when decoded.
type batch struct {
	records []byte // a TopicRecords that has only records
	count   int
	size    int // the bytes that count towards record.MaxProduceBatch
}

// splitIntoBatches returns the records of JSON lines in batches. It skips empty lines.
func (d *Door) splitIntoBatches(text []byte) ([]*batch, error) {
	const form = `a line looks like {"value":"...","key":"...","headers":{"name":"..."}}`
	b := new(batch)
	batches, number, count := []*batch{b}, 0, 0
	for line := range bytes.Lines(text) {
		number++
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))); len(line) == 0 { // each of several concatenated files may have a byte order mark
			continue
		}
		var encoded []byte
		var size int
		err := d.decoding.run(line, func() error {
			rec, err := parseRecord(line)
			if err != nil {
				return apierr.Invalid{Field: fmt.Sprintf("line %d", number), Why: fmt.Sprintf("%v; %s", err, form)}
			}
			if size = proto.Size(rec) + record.Overhead; size > record.MaxProduceBatch {
				return tooLarge(fmt.Sprintf("the record of line %d", number), record.MaxProduceBatch-record.Overhead)
			}
			encoded, err = proto.Marshal(&logv1.TopicRecords{Records: []*logv1.Record{rec}})
			return err
		})
		if err != nil {
			return nil, err
		}
		if b.count == batchLines || b.size+size > record.MaxProduceBatch {
			b = new(batch)
			batches = append(batches, b)
		}
		b.records = append(b.records, encoded...)
		b.count, b.size, count = b.count+1, b.size+size, count+1
	}
	switch {
	case count == 0:
		return nil, apierr.Invalid{Field: "body", Why: "has no line; " + form}
	case count <= atomicLines && len(batches) > 1:
		return nil, tooLarge(fmt.Sprintf("up to %d lines are one atomic batch, and this one", atomicLines), record.MaxProduceBatch)
	}
	return batches, nil
}
