package main

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// inTopic turns calls of the service Log into calls of Topics, so that all contenders run the same load.
type inTopic struct {
	conn  grpc.ClientConnInterface
	topic string
}

func ofTopics(method string) string { return strings.Replace(method, ".Log/", ".Topics/", 1) }

func (c inTopic) request(req any) any {
	if r, ok := req.(*logv1.ProduceRequest); ok {
		return &logv1.TopicProduceRequest{Topic: c.topic, Record: r.GetRecord()}
	}
	return &logv1.TopicConsumeRequest{Topic: c.topic, Offset: req.(*logv1.ConsumeRequest).GetOffset()}
}

func (c inTopic) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	return c.conn.Invoke(ctx, ofTopics(method), c.request(req), resp, opts...)
}

func (c inTopic) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.conn.NewStream(ctx, desc, ofTopics(method), opts...)
	return topicStream{stream, c}, err
}

type topicStream struct {
	grpc.ClientStream
	in inTopic
}

func (s topicStream) SendMsg(req any) error { return s.ClientStream.SendMsg(s.in.request(req)) }
