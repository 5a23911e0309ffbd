package httpdoor

import (
	"context"
	"net/http"
	"strconv"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

type cursorJSON struct {
	Topic string        `json:"topic"`
	Name  string        `json:"name"`
	Next  record.Offset `json:"next_offset"`
	Lag   uint64        `json:"lag"`
	LagMs uint64        `json:"lag_ms"`
	Owned bool          `json:"owned"`
}

func cursorToJSON(c *logv1.Cursor) cursorJSON {
	return cursorJSON{c.GetTopic(), c.GetName(), record.Offset(c.GetNext()), c.GetLag(), c.GetLagMs(), c.GetOwned()}
}

// name returns the cursor or the queue in the path.
func (x *exchange) name() string { return x.r.PathValue("name") }

// listRequest returns the request for the consumer named in the path, or else for a page of the topic's consumers.
func (x *exchange) listRequest() *logv1.ListConsumersRequest {
	req := &logv1.ListConsumersRequest{Topic: x.topic, Name: x.name(), Limit: valueOr(x.params.count("n"), 0)}
	if after := x.params.Get("after"); after != "" {
		req.AfterTopic, req.AfterName = x.topic, after
	}
	return req
}

func (x *exchange) getCursors(ctx context.Context) error {
	var resp logv1.ListCursorsResponse
	if err := x.call(ctx, logv1.Topics_ListCursors_FullMethodName, x.listRequest(), &resp); err != nil {
		return err
	}
	return answerConsumers(x, "cursors", convertAll(resp.GetCursors(), cursorToJSON), resp.GetMore(), apierr.CursorNotFound{Topic: x.topic, Cursor: x.name()})
}

// answerConsumers writes the result of a listRequest: a page under the given JSON key, or the one consumer named in the
// path. It returns notFound if that consumer does not exist.
func answerConsumers[T any](x *exchange, key string, page []T, more bool, notFound error) error {
	switch {
	case x.name() == "":
		return x.answer(http.StatusOK, map[string]any{key: page, "more": more})
	case len(page) == 0:
		return notFound
	}
	return x.answer(http.StatusOK, page[0])
}

func (x *exchange) nextRecord(ctx context.Context) error {
	req := &logv1.TopicConsumeRequest{Topic: x.topic, Cursor: x.name(), Done: x.params.Get("done"), WaitMs: valueOr(x.params.millis("wait"), 0)}
	var resp logv1.ConsumeResponse
	if err := x.call(ctx, logv1.Topics_Consume_FullMethodName, req, &resp); err != nil {
		return err
	}
	if x.isValueWanted() {
		x.w.Header().Set("Logd-Done", resp.GetDone())
		x.w.Header().Set("Logd-Skipped", strconv.FormatUint(resp.GetSkipped(), 10))
		return x.sendValue(resp.GetRecord())
	}
	return x.answer(http.StatusOK, struct {
		Record  *recordJSON `json:"record,omitempty"`
		Done    string      `json:"done"`
		Skipped uint64      `json:"skipped,omitempty"`
	}{recordToJSON(resp.GetRecord()), resp.GetDone(), resp.GetSkipped()})
}

func (x *exchange) commit(ctx context.Context) error {
	return x.callNoContent(ctx, logv1.Topics_Commit_FullMethodName, &logv1.CommitRequest{Topic: x.topic, Cursor: x.name(), Done: x.params.Get("done")})
}

func (x *exchange) rewindCursor(ctx context.Context) error {
	to := x.params.start("to", "")
	if !to.Exact {
		s, err := x.locate(ctx, selection{from: to})
		if err != nil {
			return err
		}
		to.Offset = uint64(s.first)
	}
	var resp logv1.Cursor
	if err := x.call(ctx, logv1.Topics_RewindCursor_FullMethodName, &logv1.RewindCursorRequest{Topic: x.topic, Cursor: x.name(), Offset: to.Offset}, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, cursorToJSON(&resp))
}

func (x *exchange) deleteCursor(ctx context.Context) error {
	return x.callNoContent(ctx, logv1.Topics_DeleteCursor_FullMethodName, &logv1.DeleteCursorRequest{Topic: x.topic, Cursor: x.name()})
}
