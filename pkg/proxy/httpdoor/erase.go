package httpdoor

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/erase"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

type erasureJSON struct {
	Done    bool                `json:"done"`
	Pending []pendingMemberJSON `json:"pending"`
}

type pendingMemberJSON struct {
	NodeID string `json:"node_id"`
	Reason string `json:"reason"`
}

func (x *exchange) eraseRecords(ctx context.Context) error {
	offsets := param(&x.params, "offsets", "1 to 1,000 offsets and ascending ranges, like 3,17,20-29", func(text string) (erase.Offsets, error) {
		if strings.Count(text, ",") >= maxListItems {
			return nil, strconv.ErrRange
		}
		return erase.ParseOffsets(text)
	})
	if offsets == nil {
		x.params.refuse("offsets", "give the offsets to erase, like 3,17,20-29")
	}
	return x.erase(ctx, &logv1.EraseRequest{Topic: x.topic, Ranges: valueOr(offsets, nil).ToAPI(), TopicId: valueOr(x.params.number("topic_id"), 0)})
}

func (x *exchange) eraseDeleted(ctx context.Context) error {
	return x.erase(ctx, &logv1.EraseRequest{})
}

func (x *exchange) erase(ctx context.Context, req *logv1.EraseRequest) error {
	var resp logv1.EraseResponse
	if err := x.call(ctx, logv1.Topics_Erase_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, map[string]uint64{"erasure_id": resp.GetErasureId()})
}

func (x *exchange) getErasure(ctx context.Context) error {
	x.params.Set("id", x.r.PathValue("id"))
	var resp logv1.GetErasureResponse
	if err := x.call(ctx, logv1.Topics_GetErasure_FullMethodName, &logv1.GetErasureRequest{ErasureId: *x.params.number("id")}, &resp); err != nil {
		return err
	}
	out := erasureJSON{Done: resp.GetDone(), Pending: []pendingMemberJSON{}}
	for _, m := range resp.GetPending() {
		out.Pending = append(out.Pending, pendingMemberJSON{m.GetNodeId(), m.GetReason()})
	}
	return x.answer(http.StatusOK, out)
}
