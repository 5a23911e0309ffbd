package httpdoor

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file previews and makes trims, purges and rewinds.

type movePreviewJSON struct {
	Offsets    []uint64 `json:"offsets"`
	Lost       uint64   `json:"lost"`
	Repeated   uint64   `json:"repeated"`
	PinnedJobs uint64   `json:"pinned_jobs"`
	DeadJobs   uint64   `json:"dead_jobs"`
	AtMost     bool     `json:"at_most"`
	Cursors    []string `json:"cursors,omitempty"`
	Queues     []string `json:"queues,omitempty"`
}

var moveKinds = map[string]jobrange.Kind{
	"trim": jobrange.Trim, "cursor_rewind": jobrange.CursorRewind, "queue_rewind": jobrange.QueueRewind, "purge": jobrange.Purge,
}

func previewMove(ctx context.Context, x *exchange) error {
	kind, isKnown := moveKinds[x.params.Get("for")]
	switch {
	case !isKnown:
		x.params.refuse("for", "%.40q: write trim, purge, cursor_rewind or queue_rewind", x.params.Get("for"))
	case (kind == jobrange.Trim) != (x.params.Get("name") == ""):
		x.params.refuse("name", "give the cursor or the queue, except for a trim")
	}
	move := jobrange.Move{Kind: kind, Topic: x.topic, Name: x.params.Get("name")}
	resp, err := move.Preview(ctx, x.backend.call, x.params.start("at", ""))
	if err != nil {
		return err
	}
	p := resp.GetPreview()
	var sum uint64
	for _, offset := range p.GetOffsets() {
		sum += offset
	}
	return x.respond(http.StatusOK, struct {
		offsetsJSON
		Offset  uint64          `json:"offset"`
		Preview movePreviewJSON `json:"preview"`
	}{
		offsetsJSON{x.topic, resp.GetTopicId(), record.Offset(resp.GetLowest()), record.Offset(resp.GetNext())}, sum,
		movePreviewJSON{p.GetOffsets(), p.GetLost(), p.GetRepeated(), p.GetPinnedJobs(), p.GetDeadJobs(), p.GetAtMost(), p.GetCursors(), p.GetQueues()},
	})
}

// locateMove returns the move that a request's parameters give. Only a purge may lack them.
func locateMove(ctx context.Context, x *exchange, kind jobrange.Kind) (*jobrange.Move, error) {
	p := &x.params
	move := &jobrange.Move{Kind: kind, Topic: x.topic, Name: x.name(), TopicID: valueOr(p.number("topic_id"), 0), Offset: p.number("before")}
	isRewind := kind == jobrange.CursorRewind || kind == jobrange.QueueRewind
	switch {
	case p.Has("to") && p.Has("before"):
		p.refuse("", "give only one of to and before")
	case strings.HasPrefix(p.Get("to"), "["):
		move.Offsets = *param(p, "to", "the offsets of a preview, like [3,17]", parseOffsets[[]uint64])
	case p.Has("to"), isRewind:
		to := p.start("to", "")
		if isRewind && !to.Exact {
			_, _ = topicSource{x}.Offsets(ctx, nil) // only a read gives the response its Logd-Position; the next call reports any error
		}
		return move, move.Locate(ctx, x.backend.call, to)
	case kind == jobrange.Trim && !p.Has("before"):
		p.refuse("before", "give the offset of the first record to keep, or a point like to=30d")
	}
	return move, nil
}

// parseOffsets parses the offsets of some partitions, as JSON. It refuses to take none, which a call would take for no limit.
func parseOffsets[T []uint64 | map[string]uint64](text string) (offsets T, _ error) {
	err := json.Unmarshal([]byte(text), &offsets)
	if err == nil && len(offsets) == 0 {
		err = strconv.ErrSyntax
	}
	return offsets, err
}

func (topicHandler) trim(ctx context.Context, x *exchange) error {
	move, err := locateMove(ctx, x, jobrange.Trim)
	if err != nil {
		return err
	}
	var resp logv1.Topic
	if err := x.backend.call(ctx, logv1.Topics_TrimTopic_FullMethodName, move.TrimRequest(), &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, topicToJSON(&resp))
}

func (h jobHandler) purge(ctx context.Context, x *exchange) error {
	move, err := locateMove(ctx, x, jobrange.Purge)
	if err != nil {
		return err
	}
	return h.change(ctx, x, logv1.Jobs_Purge_FullMethodName, move.PurgeRequest(), nil)
}

func (cursorHandler) rewind(ctx context.Context, x *exchange) error {
	move, err := locateMove(ctx, x, jobrange.CursorRewind)
	if err != nil {
		return err
	}
	var resp logv1.Cursor
	if err := x.backend.call(ctx, logv1.Topics_RewindCursor_FullMethodName, move.CursorRequest(), &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, cursorToJSON(&resp))
}

func (jobHandler) rewind(ctx context.Context, x *exchange) error {
	move, err := locateMove(ctx, x, jobrange.QueueRewind)
	if err != nil {
		return err
	}
	var resp logv1.Queue
	if err := x.backend.call(ctx, logv1.Jobs_Rewind_FullMethodName, move.QueueRequest(), &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, queueToJSON(&resp))
}
