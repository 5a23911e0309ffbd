package httpdoor

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"

	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

const linesType = "application/x-ndjson"

// appendResult is the response to an append.
type appendResult struct {
	Topic  string         `json:"topic"`
	Offset record.Offset  `json:"offset"` // the offset of the first record
	Count  int            `json:"count,omitempty"`
	Last   *record.Offset `json:"last_offset,omitempty"`
}

// asAppend makes a drain wait for all of h.
func asAppend(h handler) handler {
	return func(x *exchange, ctx context.Context) error {
		x.door.cfg.Enter()
		defer x.door.cfg.Leave()
		return h(x, ctx)
	}
}

// doneToken returns the parameter done of an append.
func (x *exchange) doneToken() string {
	done := x.params.Get("done")
	if done == "" && x.params.Has("done") {
		x.params.refuse("done", "is empty; give the token of a cursor or a queue, or omit the parameter")
	}
	if x.r.Header["Logd-Done"] != nil || x.r.Header["Logd-Receipt"] != nil {
		x.params.refuse("done", "belongs in the query, not in a header")
	}
	return done
}

func (x *exchange) appendRecords(ctx context.Context) error {
	expected := x.params.number("expected_offset")
	done := x.doneToken()
	if x.r.Header["Logd-Expected-Offset"] != nil {
		x.params.refuse("expected_offset", "belongs in the query, not in a header")
	}
	format := x.bodyFormat()
	rec, err := recordOfHeaders(x.r.Header)
	if err := cmp.Or(x.params.err, err, x.parseDelay()); err != nil {
		return err
	}
	if format != nil {
		if len(rec.GetKey()) > 0 || len(rec.GetHeaders()) > len(attributesOf(x.r.Header)) {
			return apierr.Invalid{Why: "Logd-Key and Logd-Header-* describe a single record: JSON lines have their own keys and headers, and split has key_field"}
		}
		x.reportIgnored(func(name string) bool { return name == timeHeader || name == delayHeader })
		body := &bulkBody{bodyFormat: format, defaultTime: rec.GetTimestamp(), defaultDue: x.due, decoding: &x.door.decoding}
		return x.appendMany(ctx, body, expected, done)
	}
	x.reportIgnored(func(name string) bool { return describesRecord(name) || name == delayHeader })
	rec.Value, err = x.readBody(record.MaxProduceBatch)
	if err != nil {
		return withHintFor(http.StatusRequestEntityTooLarge, err, "it is one record unless you add ?split=text, ?split=lines or ?split=array")
	}
	offset, err := x.produceOne(ctx, &logv1.TopicProduceRequest{Topic: x.topic, Record: rec, ExpectedOffset: expected, Done: done})
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, appendResult{Topic: x.topic, Offset: offset})
}

// appendMany reads the body and appends its records, batch after batch. It parses all before it appends any.
func (x *exchange) appendMany(ctx context.Context, body *bulkBody, expected *uint64, done string) (err error) {
	body.text, err = x.readText(maxLinesBytes)
	if err != nil {
		return withHintFor(http.StatusRequestEntityTooLarge, err, "nothing was appended: "+body.ifTooLarge)
	}
	batches, err := body.check(ctx)
	if err != nil {
		return err
	}
	if body.hasTombstone && (expected != nil || x.due.IsSet) {
		return apierr.Invalid{Field: "body", Why: "has a tombstone, which works neither with expected_offset nor with " + delayHeader}
	}
	if done != "" && body.hasSeveralDues {
		return apierr.Invalid{Field: "body", Why: "with done, the records are one batch, so all lines must have the same due"}
	}
	if done != "" && batches > 1 {
		return invalidAs(http.StatusRequestEntityTooLarge, "with done, the records must fit into one batch: %d records (%d with tombstones), %d bytes",
			batchRecords, record.MaxParts, record.MaxProduceBatch)
	}
	result := appendResult{Topic: x.topic}
	i := 0
	err = body.eachBatch(func(b batch) error {
		var at *uint64
		if expected != nil {
			at = new(*expected + uint64(result.Count))
		}
		first, err := x.appendBatch(ctx, i, b, at, done)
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
		i++
		return nil
	})
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, result)
}

// appendBatch appends batch number i of the body, and returns its first offset.
func (x *exchange) appendBatch(ctx context.Context, i int, b batch, expected *uint64, done string) (first record.Offset, err error) {
	if md, _ := metadata.FromIncomingContext(ctx); i > 0 && len(md[record.MetadataRequestID]) == 1 {
		md.Set(record.MetadataRequestID, fmt.Sprintf("%x/%d", sha256.Sum256([]byte(md[record.MetadataRequestID][0])), i))
		ctx = metadata.NewIncomingContext(ctx, md)
	}
	err = x.step(ctx, func() (err error) {
		if b.tombstones != 0 {
			written, err := x.appendKeys(ctx, &logv1.AppendKeysRequest{Parts: b.keyParts(x.topic), Done: done})
			if err == nil {
				first = record.Offset(written[0].Offset)
			}
			return err
		}
		part := &logv1.TopicRecords{Topic: x.topic, ExpectedOffset: expected}
		part.ProtoReflect().SetUnknown(b.records) // Marshal writes unknown fields unchanged
		first, err = x.producePart(ctx, part, done, b.due)
		return err
	})
	return first, err
}
