package httpdoor

import (
	"context"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

type cursorJSON struct {
	Topic string        `json:"topic"`
	Name  string        `json:"name"`
	Next  record.Offset `json:"next_offset"`
	Lag   uint64        `json:"lag"`
	LagMs uint64        `json:"lag_ms"`
	Held  uint64        `json:"held,omitempty"`
	Owned bool          `json:"owned"`
	// Partitions is set if Next and Lag are the sums of several.
	Partitions uint32 `json:"partitions,omitempty"`
	Standbys   uint32 `json:"standbys,omitempty"`
}

func cursorToJSON(c *logv1.Cursor) cursorJSON {
	return cursorJSON{c.GetTopic(), c.GetName(), record.Offset(c.GetNext()), c.GetLag(), c.GetLagMs(), c.GetHeld(), c.GetOwned(), c.GetPartitions(), c.GetStandbys()}
}

// cursorHandler reads through cursors, and manages them.
type cursorHandler struct{}

func (cursorHandler) describe(ctx context.Context, x *exchange) error {
	var resp logv1.ListCursorsResponse
	if err := x.backend.call(ctx, logv1.Topics_ListCursors_FullMethodName, listRequest(x), &resp); err != nil {
		return err
	}
	return sendConsumers(x, "cursors", convertAll(resp.GetCursors(), cursorToJSON), resp.GetMore(), apierr.CursorNotFound{Topic: x.topic, Cursor: x.name()})
}

func (cursorHandler) commit(ctx context.Context, x *exchange) error {
	return callNoContent(ctx, x, logv1.Topics_Commit_FullMethodName, &logv1.CommitRequest{Topic: x.topic, Cursor: x.name(), Done: x.params.Get("done")})
}

func (cursorHandler) delete(ctx context.Context, x *exchange) error {
	return callNoContent(ctx, x, logv1.Topics_DeleteCursor_FullMethodName, &logv1.DeleteCursorRequest{Topic: x.topic, Cursor: x.name()})
}
