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
	return func(ctx context.Context, x *exchange) error {
		x.api.cfg.Enter()
		defer x.api.cfg.Leave()
		return h(ctx, x)
	}
}

func (h recordHandler) append(ctx context.Context, x *exchange) error {
	expected := x.params.number("expected_offset")
	done := x.doneToken()
	// Ignoring the header would append without its condition.
	if x.r.Header["Logd-Expected-Offset"] != nil {
		x.params.refuse("expected_offset", "belongs in the query, not in a header")
	}
	format := h.bodyFormat(x)
	rec, err := recordOfHeaders(x.r.Header)
	due, dueErr := parseDelay(x.r.Header)
	if err := cmp.Or(x.params.err, err, dueErr); err != nil {
		return err
	}
	if format != nil {
		if len(rec.GetKey()) > 0 || len(rec.GetHeaders()) > len(attributesOf(x.r.Header)) {
			return apierr.Invalid{Why: "Logd-Key and Logd-Header-* describe a single record: JSON lines have their own keys and headers, and split has key_field"}
		}
		x.reportIgnored(func(name string) bool { return name == timeHeader || name == delayHeader })
		body := &bulkBody{bodyFormat: format, defaultTime: rec.GetTimestamp(), defaultDue: due, decoding: &x.api.decoding}
		return h.appendMany(ctx, x, body, expected, done)
	}
	x.reportIgnored(func(name string) bool { return describesRecord(name) || name == delayHeader })
	rec.Value, err = x.readBody(record.MaxProduceBatch)
	if err != nil {
		return withHintFor(http.StatusRequestEntityTooLarge, err, "it is one record unless you add ?split=text, ?split=lines or ?split=array")
	}
	offset, err := x.backend.produceOne(ctx, &logv1.TopicProduceRequest{Topic: x.topic, Record: rec, ExpectedOffset: expected, Done: done}, due)
	if err != nil {
		return err
	}
	return x.respond(http.StatusOK, appendResult{Topic: x.topic, Offset: offset})
}

// appendMany reads the body and appends its records, batch after batch. It parses all before it appends any.
func (h recordHandler) appendMany(ctx context.Context, x *exchange, body *bulkBody, expected *uint64, done string) (err error) {
	body.text, err = x.readText(maxLinesBytes)
	if err != nil {
		return withHintFor(http.StatusRequestEntityTooLarge, err, "nothing was appended: "+body.ifTooLarge)
	}
	// A mistake in the last line must leave nothing appended (X37).
	batches, err := body.check(ctx)
	if err != nil {
		return err
	}
	// Tombstones go through Keys.Append, where the request would lose its condition or its delay.
	if body.hasTombstone && (expected != nil || body.defaultDue.IsSet) {
		return apierr.Invalid{Field: "body", Why: "has a tombstone, which works neither with expected_offset nor with " + delayHeader}
	}
	// The first batch would finish the input record, and a failure after it would lose the other batches.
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
		first, err := h.appendBatch(ctx, x, i, b, at, done)
		if err != nil {
			// The earlier batches stay in the log, so the client must learn where to resume (X21).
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
	return x.respond(http.StatusOK, result)
}

// appendBatch appends batch number i of the body, and returns its first offset.
func (recordHandler) appendBatch(ctx context.Context, x *exchange, i int, b batch, expected *uint64, done string) (first record.Offset, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if i > 0 && len(md[record.MetadataRequestID]) == 1 {
		// With the client's own id, a later batch would count as a reuse, or as a duplicate of the first. Every proxy must
		// derive the id in this way, or a retry would append the batch again.
		md.Set(record.MetadataRequestID, fmt.Sprintf("%x/%d", sha256.Sum256([]byte(md[record.MetadataRequestID][0])), i))
		ctx = metadata.NewIncomingContext(ctx, md)
	}
	err = x.backend.step(ctx, func() (err error) {
		if b.tombstones != 0 {
			written, err := appendKeys(ctx, x, &logv1.AppendKeysRequest{Parts: b.keyParts(x.topic), Done: done})
			if err == nil {
				first = record.Offset(written[0].Offset)
			}
			return err
		}
		part := &logv1.TopicRecords{Topic: x.topic, ExpectedOffset: expected}
		part.ProtoReflect().SetUnknown(b.records) // Marshal writes unknown fields unchanged
		first, err = x.backend.producePart(ctx, part, done, b.due)
		return err
	})
	return first, err
}
