package httpdoor

import (
	"context"
	"net/http"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// offsetsJSON and topicJSON use the same JSON field names as the command line's output.
type offsetsJSON struct {
	Name   string        `json:"name"`
	ID     uint64        `json:"id"`
	Lowest record.Offset `json:"lowest_offset"`
	Next   record.Offset `json:"next_offset"`
}

type topicJSON struct {
	offsetsJSON
	Bytes     uint64    `json:"bytes"`
	Held      uint64    `json:"held_bytes"`
	LastWrite time.Time `json:"last_write,omitzero"`
	Retain    uint64    `json:"retain_seconds"`
}

func topicToJSON(t *logv1.Topic) topicJSON {
	offsets := offsetsJSON{t.GetName(), t.GetId(), record.Offset(t.GetLowest()), record.Offset(t.GetNext())}
	return topicJSON{offsets, t.GetBytes(), t.GetHeldBytes(), timeOf(t.GetLastWrite()), t.GetRetainSeconds()}
}

func (x *exchange) listTopics(ctx context.Context) error {
	req := &logv1.ListTopicsRequest{Prefix: x.params.Get("prefix"), After: x.params.Get("after"), Limit: valueOr(x.params.count("n"), 0)}
	var resp logv1.ListTopicsResponse
	if err := x.call(ctx, logv1.Topics_ListTopics_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, struct {
		Topics []topicJSON `json:"topics"`
		More   bool        `json:"more"`
	}{convertAll(resp.GetTopics(), topicToJSON), resp.GetMore()})
}

func (x *exchange) getOffsets(ctx context.Context) error {
	var resp logv1.TopicOffsetsResponse
	if err := x.call(ctx, logv1.Topics_GetOffsets_FullMethodName, &logv1.TopicOffsetsRequest{Topic: x.topic}, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, offsetsJSON{x.topic, resp.GetTopicId(), record.Offset(resp.GetLowest()), record.Offset(resp.GetNext())})
}

func (x *exchange) createTopic(ctx context.Context) error {
	var resp logv1.Topic
	if err := x.call(ctx, logv1.Topics_CreateTopic_FullMethodName, &logv1.CreateTopicRequest{Topic: x.topic}, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusCreated, topicToJSON(&resp))
}
