package cli

import (
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// WholeCursors is Cursors with one sum for each cursor of a topic with several partitions.
func (c *Connect) WholeCursors(ctx context.Context, topic string) ([]*logv1.Cursor, error) {
	return listWhole(ctx, c, topic, func(ctx context.Context, server logv1.TopicsClient, req *logv1.ListConsumersRequest) ([]*logv1.Cursor, bool, error) {
		page, err := server.ListCursors(ctx, req)
		return page.GetCursors(), page.GetMore(), err
	})
}

// WholeQueues is WholeCursors for queues.
func (c *Connect) WholeQueues(ctx context.Context, topic string) ([]*logv1.Queue, error) {
	return listWhole(ctx, c, topic, func(ctx context.Context, server logv1.TopicsClient, req *logv1.ListConsumersRequest) ([]*logv1.Queue, bool, error) {
		page, err := server.ListQueues(ctx, req)
		return page.GetQueues(), page.GetMore(), err
	})
}

// consumer is a cursor or a queue in a list.
type consumer interface {
	GetTopic() string
	GetName() string
}

// consumerPage returns a page of a list, and whether another follows.
type consumerPage[T consumer] func(context.Context, logv1.TopicsClient, *logv1.ListConsumersRequest) (_ []T, more bool, _ error)

func listWhole[T consumer](ctx context.Context, c *Connect, topic string, next consumerPage[T]) ([]T, error) {
	return list(ctx, c, func(leader *client.Client, ctx context.Context, topic string) (all []T, _ error) {
		req := &logv1.ListConsumersRequest{Topic: topic, SumPartitions: true}
		for {
			page, more, err := next(ctx, logv1.NewTopicsClient(leader.Conn()), req)
			if err != nil {
				return nil, err
			}
			all = append(all, page...)
			if !more || len(page) == 0 {
				return all, nil
			}
			req.AfterTopic = all[len(all)-1].GetTopic()
			req.AfterName = all[len(all)-1].GetName()
		}
	}, topic)
}
