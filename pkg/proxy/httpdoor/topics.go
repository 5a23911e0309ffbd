package httpdoor

import (
	"context"
	"math"
	"net/http"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// shownOffsets and shownTopic have the names that the command line prints.
type shownOffsets struct {
	Name   string `json:"name"`
	ID     uint64 `json:"id"`
	Lowest uint64 `json:"lowest_offset"`
	Next   uint64 `json:"next_offset"`
}

type shownTopic struct {
	shownOffsets
	Bytes     uint64    `json:"bytes"`
	Held      uint64    `json:"held_bytes"`
	LastWrite time.Time `json:"last_write,omitzero"`
	Retain    uint64    `json:"retain_seconds"`
}

func showTopic(t *logv1.Topic) shownTopic {
	offsets := shownOffsets{t.GetName(), t.GetId(), t.GetLowest(), t.GetNext()}
	return shownTopic{offsets, t.GetBytes(), t.GetHeldBytes(), showTime(t.GetLastWrite()), t.GetRetainSeconds()}
}

func (x *exchange) listTopics(ctx context.Context) error {
	n, err := x.number("n", 0)
	if err != nil {
		return err
	}
	req := &logv1.ListTopicsRequest{Prefix: x.query.Get("prefix"), After: x.query.Get("after"), Limit: uint32(min(n, math.MaxUint32))}
	var resp logv1.ListTopicsResponse
	if err := x.call(ctx, logv1.Topics_ListTopics_FullMethodName, req, &resp); err != nil {
		return err
	}
	topics := []shownTopic{}
	for _, t := range resp.GetTopics() {
		topics = append(topics, showTopic(t))
	}
	return x.answer(http.StatusOK, struct {
		Topics []shownTopic `json:"topics"`
		More   bool         `json:"more"`
	}{topics, resp.GetMore()})
}

func (x *exchange) getOffsets(ctx context.Context) error {
	var resp logv1.TopicOffsetsResponse
	if err := x.call(ctx, logv1.Topics_GetOffsets_FullMethodName, &logv1.TopicOffsetsRequest{Topic: x.topic}, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, shownOffsets{x.topic, resp.GetTopicId(), resp.GetLowest(), resp.GetNext()})
}

func (x *exchange) createTopic(ctx context.Context) error {
	if err := x.readJSON(&struct{}{}); err != nil { // a client must not believe that it has set something
		return err
	}
	var resp logv1.Topic
	if err := x.call(ctx, logv1.Topics_CreateTopic_FullMethodName, &logv1.CreateTopicRequest{Topic: x.topic}, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusCreated, showTopic(&resp))
}
