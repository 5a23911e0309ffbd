package harness

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// InTopic returns a connection that turns calls of the service Log into calls of the service Topics
// for one topic, so that every client of the unnamed log can drive a topic. For the empty name it
// returns conn.
func InTopic(conn grpc.ClientConnInterface, topic string) grpc.ClientConnInterface {
	if topic == "" {
		return conn
	}
	return topicConn{conn, topic}
}

type topicConn struct {
	conn  grpc.ClientConnInterface
	topic string
}

func (c topicConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	offsets, ok := reply.(*logv1.GetOffsetsResponse)
	if !ok {
		return c.conn.Invoke(ctx, topicMethod(method), toTopicRequest(args, c.topic), reply, opts...)
	}
	var resp logv1.TopicOffsetsResponse
	err := c.conn.Invoke(ctx, topicMethod(method), toTopicRequest(args, c.topic), &resp, opts...)
	offsets.Lowest = resp.Lowest
	offsets.Next = resp.Next
	offsets.AtTime = resp.AtTime
	return err
}

func (c topicConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.conn.NewStream(ctx, desc, topicMethod(method), opts...)
	if err != nil {
		return nil, err
	}
	return topicStream{s, c.topic}, nil
}

type topicStream struct {
	grpc.ClientStream
	topic string
}

func (s topicStream) SendMsg(m any) error { return s.ClientStream.SendMsg(toTopicRequest(m, s.topic)) }

func topicMethod(method string) string {
	return strings.Replace(method, "/log.v1.Log/", "/log.v1.Topics/", 1)
}

// toTopicRequest returns the request of Topics that corresponds to a request of Log.
func toTopicRequest(request any, topic string) any {
	switch req := request.(type) {
	case *logv1.ProduceRequest:
		return &logv1.TopicProduceRequest{Topic: topic, Record: req.Record}
	case *logv1.ConsumeRequest:
		return &logv1.TopicConsumeRequest{Topic: topic, Offset: req.Offset, Linearizable: req.Linearizable, WithBatches: req.WithBatches}
	case *logv1.GetOffsetsRequest:
		return &logv1.TopicOffsetsRequest{Topic: topic, Time: req.Time}
	}
	return request
}
