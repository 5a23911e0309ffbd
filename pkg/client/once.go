package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ProduceOnce appends one record and returns its offset. If the outcome of an attempt is unknown, or the
// server cannot take the record at the moment, it sends the record again until ctx ends. The log
// recognizes a retried record by requestID and appends it once, even if a restarted program sends it
// again. Use a new id for each record, such as a UUID. By default, the cluster remembers up to 4 million ids for 24 hours.
//
// If the error has the reason OUTCOME_UNKNOWN, or no reason, the record may be in the log. If any
// attempt had an unknown outcome, ProduceOnce returns that error rather than the last attempt's.
func (c *Client) ProduceOnce(ctx context.Context, requestID string, rec *logv1.Record) (uint64, error) {
	return c.Log().ProduceOnce(ctx, requestID, rec)
}

// ProduceOnce is [Client.ProduceOnce] for the topic.
func (t *Topic) ProduceOnce(ctx context.Context, requestID string, rec *logv1.Record) (uint64, error) {
	return produceOnce(ctx, requestID, func(ctx context.Context, _ grpc.CallOption) (uint64, error) { return t.Produce(ctx, rec) }, nil)
}

// ProduceAt is ProduceOnce with a condition: it appends the record at exactly that offset, or fails with CONFLICT. If
// the record was already appended under this request id, the call succeeds, whatever offset it names. Use ProduceBatch
// to learn the offset that the record has. If requestID is empty, ProduceAt takes a random one.
//
// If CONFLICT follows an attempt with an unknown outcome, the cluster may have forgotten the request id. ProduceAt
// then fails with OUTCOME_UNKNOWN, unless it can read a different record at that offset.
func (t *Topic) ProduceAt(ctx context.Context, requestID string, offset uint64, rec *logv1.Record) error {
	req := &logv1.TopicProduceRequest{Topic: t.name, Record: rec, ExpectedOffset: &offset}
	_, err := produceOnce(ctx, cmp.Or(requestID, rand.Text()), func(ctx context.Context, opt grpc.CallOption) (*logv1.ProduceResponse, error) {
		return t.client.topics.Produce(ctx, req, opt)
	}, t.client.offsetTakenCheck(t.PartAt(offset, rec)))
	return err
}

// MaxParts is the most parts that an atomic batch can have.
const MaxParts = record.MaxParts

// Part returns records for the topic as a part of a [Client.ProduceBatch].
func (t *Topic) Part(records ...*logv1.Record) *logv1.TopicRecords {
	return &logv1.TopicRecords{Topic: t.name, Records: records}
}

// PartAt is Part with a condition: the batch fails with CONFLICT unless the first record gets that offset.
func (t *Topic) PartAt(offset uint64, records ...*logv1.Record) *logv1.TopicRecords {
	return &logv1.TopicRecords{Topic: t.name, Records: records, ExpectedOffset: &offset}
}

// ProduceBatch appends all of the parts or none, and returns the offset of each part's first record.
// A batch has at most 64 parts and 1 MiB. Retries and errors are those of ProduceOnce. If requestID
// is empty, ProduceBatch takes a random one.
//
// A part's offsets are consecutive, unless it has the bare name of a topic with several partitions. [Client.ProduceWith]
// returns the partition and offset of each record.
func (c *Client) ProduceBatch(ctx context.Context, requestID string, parts ...*logv1.TopicRecords) ([]uint64, error) {
	return c.produceBatch(ctx, ProduceOptions{RequestID: requestID}, parts)
}

// ProduceDone is like ProduceBatch, but atomically also finishes an input record, so that the output of each input is
// appended exactly once. The token done names the input: it is the field Done of a cursor's record or the field Receipt
// of a queue's record. If another call has finished that input, ProduceDone appends nothing and fails with
// ALREADY_DONE. So one call has to carry all outputs of an input.
func (c *Client) ProduceDone(ctx context.Context, requestID, done string, parts ...*logv1.TopicRecords) ([]uint64, error) {
	if done == "" {
		// The server would take the call for a plain batch, and append the output without finishing the input.
		return nil, errNoDone
	}
	return c.produceBatch(ctx, ProduceOptions{RequestID: requestID, Done: done}, parts)
}

var errNoDone = apierr.Invalid{Field: "done", Why: "it is empty"}

func (c *Client) produceBatch(ctx context.Context, opt ProduceOptions, parts []*logv1.TopicRecords) ([]uint64, error) {
	res, err := c.produceParts(ctx, opt, parts)
	return res.GetOffsets(), err
}

// produceParts is produceOnce for a call that appends or schedules the parts.
func (c *Client) produceParts(ctx context.Context, opt ProduceOptions, parts []*logv1.TopicRecords) (*logv1.ProduceBatchResponse, error) {
	produce := func(ctx context.Context, call grpc.CallOption) (*logv1.ProduceBatchResponse, error) {
		if opt.Due != nil {
			return c.jobs.Schedule(ctx, opt.Due.scheduleRequest(opt.Done, parts), call)
		}
		return c.topics.ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: parts, Done: opt.Done}, call)
	}
	res, err := produceOnce(ctx, cmp.Or(opt.RequestID, rand.Text()), produce, c.offsetTakenCheck(parts...))
	if err == nil && len(res.GetOffsets()) != len(parts) {
		return nil, fmt.Errorf("the server sent %d offsets for %d parts", len(res.GetOffsets()), len(parts))
	}
	return res, err
}

// produceOnce retries a produce with a request id until it succeeds, fails permanently, or ctx ends. For a conditional
// append, the function produce must pass the CallOption to its gRPC call, and hasLost reports whether a conflict is
// certainly with another writer. For other appends, hasLost may be nil.
func produceOnce[T any](ctx context.Context, requestID string, produce func(context.Context, grpc.CallOption) (T, error),
	hasLost func(context.Context, apierr.Info) bool,
) (T, error) {
	if strings.ContainsFunc(requestID, func(r rune) bool { return r < ' ' || r > '~' }) {
		var none T
		return none, apierr.Invalid{Field: record.MetadataRequestID, Why: "gRPC carries only printable ASCII"}
	}
	// All attempts carry one request id, by which the cluster recognises a record that it already has.
	return retryProduce(ctx, func(ctx context.Context, opt grpc.CallOption) (T, error) {
		return produce(metadata.AppendToOutgoingContext(ctx, record.MetadataRequestID, requestID), opt)
	}, hasLost)
}

// retryProduce is produceOnce for a function that sends the request ids itself.
func retryProduce[T any](ctx context.Context, produce func(context.Context, grpc.CallOption) (T, error),
	hasLost func(context.Context, apierr.Info) bool,
) (T, error) {
	var unknownErr error // the error of the newest attempt that may have appended the record
	var sent bool        // such an attempt had a connection
	backoff := newBackoff()
	for {
		var server peer.Peer
		res, err := produce(ctx, grpc.Peer(&server))
		info, _ := apierr.From(err)
		// If the cluster knows only some parts by the request id, no retry changes that.
		isPartlyKnown := info.Reason == apierr.ReasonOutcomeUnknown && info.Metadata[apierr.KeyTopic] != ""
		if err == nil || isInputGone(info) || isPartlyKnown {
			return res, err
		}
		if info.Reason == apierr.ReasonConflict && hasLost != nil {
			// The conflict may be with this call's own lost attempt. After CONFLICT the caller would write the record
			// again.
			if sent && !hasLost(ctx, info) {
				err = fmt.Errorf("%w: an earlier attempt had no response, and %s", apierr.OutcomeUnknown{}, info.Message)
			}
			return res, err
		}
		if info.Reason == apierr.ReasonOutcomeUnknown || !apierr.Answered(err) && !RefusedByTLS(err) {
			unknownErr = err
			sent = sent || server.Addr != nil || apierr.Answered(err)
		}
		// A refusal says nothing about earlier attempts, so an unknown outcome takes precedence over it.
		if !apierr.CanRetryIdempotent(err) {
			return res, cmp.Or(unknownErr, err)
		}
		if pauseAfter(ctx, err, backoff.Next()) != nil {
			return res, cmp.Or(unknownErr, err)
		}
	}
}

// offsetTakenCheck returns a function that reports whether another record has the offset that one of the parts expects.
// If so, no earlier attempt was appended, and an attempt that is still in flight will fail with the same conflict.
func (c *Client) offsetTakenCheck(parts ...*logv1.TopicRecords) func(context.Context, apierr.Info) bool {
	return func(ctx context.Context, info apierr.Info) bool {
		conflict, _ := errors.AsType[apierr.Conflict](info.Err())
		i := slices.IndexFunc(parts, func(p *logv1.TopicRecords) bool {
			expectsOffset := p.ExpectedOffset != nil && p.GetExpectedOffset() == conflict.Expected
			return topiclist.IsSameRow(p.GetTopic(), conflict.Topic) && expectsOffset && len(p.GetRecords()) > 0
		})
		if i < 0 || conflict.Next <= conflict.Expected {
			return false
		}
		found, err := retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.Record, error) {
			return c.Topic(parts[i].GetTopic()).ReadLinearizable(ctx, conflict.Expected)
		})
		return err == nil && !isCopy(found, parts[i].GetRecords()[0])
	}
}

// isCopy reports whether the record found in the log has the value, the key and all headers of the caller's own record.
func isCopy(found, own *logv1.Record) bool {
	for _, h := range own.GetHeaders() {
		if record.IsWriterHeader(h.GetKey()) {
			continue // an append-only topic replaces it
		}
		if !slices.ContainsFunc(found.GetHeaders(), func(f *logv1.Header) bool { return f.GetKey() == h.GetKey() && bytes.Equal(f.GetValue(), h.GetValue()) }) {
			return false
		}
	}
	return bytes.Equal(found.GetValue(), own.GetValue()) && bytes.Equal(found.GetKey(), own.GetKey())
}

// isInputGone reports whether the cluster will never accept the done token of a produce. Such an error also shows that
// no earlier attempt was appended, because the cluster checks the request id before the token. An attempt that is still
// in flight will be refused in the same way.
func isInputGone(info apierr.Info) bool {
	return info.Reason == apierr.ReasonAlreadyDone || info.Reason == apierr.ReasonCursorMoved || info.Reason == apierr.ReasonQueueNotFound
}
