package httpdoor

import (
	"context"
	"net/http"
	"time"

	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// recordHandler appends, reads, lists and follows a topic's records.
type recordHandler struct{}

func (recordHandler) get(ctx context.Context, x *exchange) error {
	p := &x.params
	p.valueForm() // a bare value is never escaped, so both forms are the same
	p.Set("offset", x.r.PathValue("offset"))
	req := &logv1.TopicConsumeRequest{Topic: x.topic, TopicId: valueOr(p.number("topic_id"), 0), Offset: *p.number("offset"), Linearizable: valueOr(p.flag("linearizable"), false)}
	req.WithTimes = true
	var resp logv1.ConsumeResponse
	if err := x.backend.call(ctx, logv1.Topics_Consume_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.sendTimedValue(resp.GetRecord())
}

const valueType = "application/octet-stream"

// isValueWanted returns whether the client asks for a bare value in place of JSON.
func (x *exchange) isValueWanted() bool {
	return x.isAccepted(valueType) && !x.isAccepted("application/json")
}

// sendValue responds with the value of r, or with 204 if r is nil.
func (x *exchange) sendValue(r *logv1.Record) error {
	if r == nil {
		x.writeHeader(http.StatusNoContent, valueType)
		return nil
	}
	setRecordHeaders(x.w.Header(), r, x.isHTTP10())
	return x.send(valueType, r.GetValue())
}

// sendTimedValue is sendValue for a record that was read with_times. r may be nil.
func (x *exchange) sendTimedValue(r *logv1.Record) error {
	if r.GetAppendTime() != 0 {
		x.w.Header().Set("Logd-Append-Time", timeOf(r.GetAppendTime()).Format(time.RFC3339Nano))
	}
	return x.sendValue(r)
}

// selection is the records that a list or a tail asks for.
type selection struct {
	scan.Query
	n    uint64
	form valueForm
}

// selection returns what the query selects, with these defaults.
func (p *params) selection(from string, n uint64) (selection, error) {
	sel := selection{n: valueOr(p.number("n"), n), form: p.lineForm(), Query: scan.Query{
		TopicID: valueOr(p.number("topic_id"), 0),
		From:    p.start("from", from),
		Clean:   p.number("clean_offset"),
		Newest:  p.choice("order", "oldest", "newest") == "newest",
		Filter:  p.filter(),
	}}
	if p.Has("until") {
		sel.Until = new(p.start("until", ""))
	}
	if sel.n == 0 {
		p.refuse("n", "must be at least 1")
	}
	if sel.Newest && p.Get("from") == "latest" {
		p.refuse("from", "is the older end of the range in either order: omit it to start with the newest record")
	}
	return sel, p.err
}
