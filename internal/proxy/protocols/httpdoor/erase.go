package httpdoor

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type erasedJSON struct {
	ID             uint64 `json:"erasure_id"`
	HasDeadLetters bool   `json:"has_dead_letters,omitempty"`
}

// erasedKeyJSON counts the copies too, but has only the offsets in the request's topic.
type erasedKeyJSON struct {
	Count uint64 `json:"count"`
	ID    uint64 `json:"erasure_id"`
	erasedOffsetsJSON
	Partitions map[string]erasedOffsetsJSON `json:"partitions,omitempty"` // by name, if the topic has several
}

type erasedOffsetsJSON struct {
	Offsets    string `json:"offsets,omitempty"`
	Tombstones string `json:"tombstone_offsets,omitempty"`
}

type erasureJSON struct {
	Done    bool                `json:"done"`
	Pending []pendingMemberJSON `json:"pending"`
}

type pendingMemberJSON struct {
	NodeID string `json:"node_id"`
	Reason string `json:"reason"`
}

// erasureHandler begins erasures and compactions, and reports their progress.
type erasureHandler struct{}

func (h erasureHandler) eraseRecords(ctx context.Context, x *exchange) error {
	if x.params.Has("key") || x.r.Header[keyHeader] != nil {
		return h.eraseKey(ctx, x)
	}
	offsets := param(&x.params, "offsets", "1 to 1,000 offsets and ascending ranges, like 3,17,20-29", func(text string) (erase.Offsets, error) {
		if strings.Count(text, ",") >= maxListItems {
			return nil, strconv.ErrRange
		}
		return erase.ParseOffsets(text)
	})
	if offsets == nil {
		x.params.refuse("offsets", "give the offsets to erase, like 3,17,20-29, or a key")
	}
	return h.erase(ctx, x, &logv1.EraseRequest{Topic: x.topic, Ranges: valueOr(offsets, nil).ToAPI(), TopicId: valueOr(x.params.number("topic_id"), 0)})
}

// eraseKey does what logd erase -key does, so it also finds dead letters.
func (erasureHandler) eraseKey(ctx context.Context, x *exchange) error {
	selection := erase.Selection{Topic: x.topic, Key: x.key(), TopicID: valueOr(x.params.number("topic_id"), 0)}
	if x.params.Has("offsets") {
		x.params.refuse("offsets", "give either offsets or a key")
	}
	if x.params.err != nil {
		return x.params.err
	}
	conn := &localConn{backend: &x.backend}
	// This is deferred first so that it runs after cancel, without which the streams would not end.
	defer conn.streams.Wait()
	ctx, cancel := x.api.interruptible(ctx)
	defer cancel(nil)
	plan, err := (&erase.Cluster{Conn: conn, Timeout: x.api.timeout}).Find(ctx, selection)
	if err != nil {
		return withCancelReason(ctx, err)
	}
	resp, err := plan.Run(ctx)
	if err != nil {
		return withCancelReason(ctx, err)
	}
	if err := plan.Check(); err != nil {
		return err
	}
	out := erasedKeyJSON{ID: resp.GetErasureId(), Partitions: map[string]erasedOffsetsJSON{}}
	for _, found := range plan.Found() {
		out.Count += found.Offsets.Count()
		offsets := erasedOffsetsJSON{found.Offsets.String(), found.Tombstones.String()}
		if found.Topic == x.topic {
			out.erasedOffsetsJSON = offsets
		} else if record.BaseTopic(found.Topic) == x.topic {
			out.Partitions[found.Topic] = offsets
		}
	}
	return x.respond(http.StatusOK, out)
}

func (erasureHandler) compact(ctx context.Context, x *exchange) error {
	id := valueOr(x.params.number("topic_id"), 0)
	if x.params.err != nil {
		return x.params.err
	}
	resp, err := (&erase.Cluster{Conn: &localConn{backend: &x.backend}, Timeout: x.api.timeout}).Compact(ctx, x.topic, id)
	if err != nil {
		return err
	}
	return x.respond(http.StatusOK, map[string]uint64{"erasure_id": resp.GetErasureId()})
}

func (h erasureHandler) eraseDeleted(ctx context.Context, x *exchange) error {
	return h.erase(ctx, x, &logv1.EraseRequest{})
}

func (erasureHandler) erase(ctx context.Context, x *exchange, req *logv1.EraseRequest) error {
	var resp logv1.EraseResponse
	if err := x.backend.call(ctx, logv1.Topics_Erase_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, erasedJSON{resp.GetErasureId(), resp.GetHasDeadLetters()})
}

func (erasureHandler) get(ctx context.Context, x *exchange) error {
	x.params.Set("id", x.r.PathValue("id"))
	var resp logv1.GetErasureResponse
	if err := x.backend.call(ctx, logv1.Topics_GetErasure_FullMethodName, &logv1.GetErasureRequest{ErasureId: *x.params.number("id")}, &resp); err != nil {
		return err
	}
	out := erasureJSON{Done: resp.GetDone(), Pending: []pendingMemberJSON{}}
	for _, m := range resp.GetPending() {
		out.Pending = append(out.Pending, pendingMemberJSON{m.GetNodeId(), m.GetReason()})
	}
	return x.respond(http.StatusOK, out)
}
