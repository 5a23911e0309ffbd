package httpdoor

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/inproc"
	"github.com/logd-io/logd/pkg/record"
)

// defaultListRecords is how many records a list has unless the client asks for another number.
const defaultListRecords = 100

func (x *exchange) readRecord(ctx context.Context) error {
	p := &x.params
	p.Set("offset", x.r.PathValue("offset"))
	req := &logv1.TopicConsumeRequest{Topic: x.topic, TopicId: valueOr(p.number("topic_id"), 0), Offset: *p.number("offset"), Linearizable: valueOr(p.flag("linearizable"), false)}
	var resp logv1.ConsumeResponse
	if err := x.call(ctx, logv1.Topics_Consume_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.sendValue(resp.GetRecord())
}

const valueType = "application/octet-stream"

// isValueWanted returns whether the client asks for a bare value in place of JSON.
func (x *exchange) isValueWanted() bool {
	return x.isAccepted(valueType) && !x.isAccepted("application/json")
}

// sendValue answers with the value of r, or with 204 if r is nil.
func (x *exchange) sendValue(r *logv1.Record) error {
	if r == nil {
		x.writeHeader(http.StatusNoContent, valueType)
		return nil
	}
	setRecordHeaders(x.w.Header(), r, x.isHTTP10())
	return x.send(valueType, r.GetValue())
}

// selection is the records that a list or a tail asks for.
type selection struct {
	from    syntax.Start
	topicID uint64 // 0: any
	n       uint64
}

// selection returns what the query selects, with these defaults.
func (x *exchange) selection(from string, n uint64) (selection, error) {
	p := &x.params
	sel := selection{p.start("from", from), valueOr(p.number("topic_id"), 0), valueOr(p.number("n"), n)}
	if sel.n == 0 {
		p.refuse("n", "must be at least 1")
	}
	return sel, p.err
}

// span is the offsets [first, next) of the topic with that id.
type span struct {
	topicID     uint64
	first, next record.Offset
}

// locate returns the span from the start of sel to the end of the topic.
func (x *exchange) locate(ctx context.Context, sel selection) (span, error) {
	var got logv1.TopicOffsetsResponse
	if err := x.call(ctx, logv1.Topics_GetOffsets_FullMethodName, &logv1.TopicOffsetsRequest{Topic: x.topic, Time: sel.from.UnixNano()}, &got); err != nil {
		return span{}, err
	}
	first := sel.from.Resolve(got.GetLowest(), got.GetNext(), got.GetAtTime())
	s := span{cmp.Or(sel.topicID, got.GetTopicId()), record.Offset(first), record.Offset(got.GetNext())}
	if s.topicID == got.GetTopicId() && record.Offset(got.GetLowest()) <= s.first && s.first <= s.next {
		return s, nil
	}
	// The offsets may come from a follower that lags. So try a read, which only the leader can refuse as out of range.
	err := x.call(ctx, logv1.Topics_Consume_FullMethodName, &logv1.TopicConsumeRequest{Topic: x.topic, TopicId: s.topicID, Offset: uint64(s.first)}, new(logv1.ConsumeResponse))
	if outside, ok := asOutOfRange(err); ok && record.Offset(outside.Next) == s.first {
		return span{s.topicID, s.first, s.first}, nil
	}
	return span{s.topicID, s.first, s.first + 1}, err
}

func asOutOfRange(err error) (apierr.OutOfRange, bool) {
	info, _ := apierr.From(err)
	outside, ok := info.Err().(apierr.OutOfRange) //nolint:errorlint // Err wraps nothing
	return outside, ok
}

// follow passes n records to the given callback, starting at offset s.first. It waits for records that do not exist
// yet. It calls flush, which may be nil, before it waits for more.
func (x *exchange) follow(ctx context.Context, s span, n uint64, flush func() error, each func(*logv1.Record) error) error {
	req, err := proto.Marshal(&logv1.TopicConsumeRequest{Topic: x.topic, TopicId: s.topicID, Offset: uint64(s.first)})
	if err != nil {
		return err
	}
	_, err = x.stream(ctx, logv1.Topics_ConsumeStream_FullMethodName, req, inproc.Sink{Flush: flush, Message: func(message mem.BufferSlice) error {
		if err := x.withRecord(ctx, message[0].ReadOnlyData(), each); err != nil {
			return err
		}
		if n--; n == 0 {
			return inproc.ErrEnough
		}
		return nil
	}})
	return err
}

func (x *exchange) listRecords(ctx context.Context) error {
	if x.isTail() {
		sel, err := x.selection("latest", math.MaxUint64)
		if err != nil {
			return err
		}
		return x.tail(ctx, sel)
	}
	sel, err := x.selection("earliest", defaultListRecords)
	if err != nil {
		return err
	}
	err = x.list(ctx, sel)
	if _, ok := asOutOfRange(err); ok && !sel.from.Exact { // retention dropped the start between locating and reading it
		err = x.list(ctx, sel)
	}
	return err
}

// list answers with the selected records that exist, as JSON lines.
func (x *exchange) list(ctx context.Context, sel selection) error {
	s, err := x.locate(ctx, sel)
	if err != nil {
		return err
	}
	s.next = s.first + record.Offset(min(sel.n, uint64(s.next-s.first)))
	if x.isHTTP10() {
		return x.sendPage(ctx, s)
	}
	begun := false
	begin := func() {
		begun = true
		x.setListHeaders(s)
		x.writeHeader(http.StatusOK, linesType)
	}
	if s.first == s.next || x.r.Method == http.MethodHead {
		begin()
		return nil
	}
	err = x.readSpan(ctx, s, func(r *logv1.Record) error {
		if !begun {
			begin()
		}
		return writeRecord(x.w, r)
	})
	if err != nil && begun {
		x.abort() // so that the client cannot take a part of the list for all of it
		return nil
	}
	return err
}

// setListHeaders sets the headers of a list with the records of s.
func (x *exchange) setListHeaders(s span) {
	x.w.Header().Set("Logd-Next", strconv.FormatUint(uint64(s.next), 10))
	x.w.Header().Set("Logd-Topic-Id", strconv.FormatUint(s.topicID, 10))
}

// readSpan passes the records of s, which exist, to the callback. It fails if they stall, or if the proxy drains.
func (x *exchange) readSpan(ctx context.Context, s span, each func(*logv1.Record) error) error {
	if s.first == s.next {
		return nil
	}
	ctx, cancel := x.untilDrain(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(x.door.timeout, func() { cancel(apierr.NotRead{Why: "no node sent the records in time"}) })
	defer stalled.Stop()
	return x.follow(ctx, s, uint64(s.next-s.first), nil, func(r *logv1.Record) error {
		stalled.Stop() // a busy client is not a stalled node
		defer stalled.Reset(x.door.timeout)
		return each(r)
	})
}
