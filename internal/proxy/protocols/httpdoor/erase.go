package httpdoor

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// erasedJSON counts the copies too, but has only the offsets in the request's topic.
type erasedJSON struct {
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

func (erasureHandler) eraseRecords(ctx context.Context, x *exchange) error {
	req := &logv1.EraseRequest{Topic: x.topic, TopicId: valueOr(x.params.number("topic_id"), 0)}
	named := param(&x.params, "offsets", "1 to 1,000 offsets and ascending ranges, like 3,17,20-29", func(text string) (offsets.Set, error) {
		if strings.Count(text, ",") >= maxListItems {
			return nil, strconv.ErrRange
		}
		return offsets.Parse(text)
	})
	switch hasKey := x.params.Has("key") || x.r.Header[keyHeader] != nil; {
	case hasKey && named != nil:
		x.params.refuse("offsets", "give either offsets or a key")
	case hasKey:
		req.Keys = [][]byte{x.key()}
	case named == nil:
		x.params.refuse("offsets", "give the offsets to erase, like 3,17,20-29, or a key")
	default:
		req.Ranges = named.ToAPI()
	}
	ctx, cancel := x.api.interruptible(ctx)
	defer cancel(nil)
	var resp logv1.EraseResponse
	if err := x.backend.call(ctx, logv1.Topics_Erase_FullMethodName, req, &resp); err != nil {
		return withCancelReason(ctx, err)
	}
	for _, key := range req.GetKeys() {
		// Only a read gives the response a Logd-Position that covers the tombstone. It finds no key, and must not fail the erasure.
		_ = x.backend.call(ctx, logv1.Keys_Get_FullMethodName, &logv1.GetKeyRequest{Topic: x.topic, Key: key, Linearizable: true}, new(logv1.GetKeyResponse))
	}
	out := erasedJSON{ID: resp.GetErasureId(), Partitions: map[string]erasedOffsetsJSON{}}
	for _, found := range resp.GetTopics() {
		erased := offsets.FromAPI(found.GetRanges())
		out.Count += erased.Count()
		listed := erasedOffsetsJSON{erased.String(), offsets.FromAPI(found.GetTombstones()).String()}
		if found.GetTopic() == x.topic {
			out.erasedOffsetsJSON = listed
		} else if record.BaseTopic(found.GetTopic()) == x.topic {
			out.Partitions[found.GetTopic()] = listed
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

func (erasureHandler) eraseDeleted(ctx context.Context, x *exchange) error {
	var resp logv1.EraseResponse
	if err := x.backend.call(ctx, logv1.Topics_Erase_FullMethodName, &logv1.EraseRequest{}, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, map[string]uint64{"erasure_id": resp.GetErasureId()})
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
