package client

import (
	"context"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Cursors returns the cursors of a topic, sorted by name. An empty topic means all topics on which the
// caller has any permission.
func (c *Client) Cursors(ctx context.Context, topic string) ([]*logv1.Cursor, error) {
	return allPages(topic, func(req *logv1.ListConsumersRequest) ([]*logv1.Cursor, bool, error) {
		page, err := c.topics.ListCursors(ctx, req)
		return page.GetCursors(), page.GetMore(), err
	})
}

// Queues is Cursors for queues.
func (c *Client) Queues(ctx context.Context, topic string) ([]*logv1.Queue, error) {
	return allPages(topic, func(req *logv1.ListConsumersRequest) ([]*logv1.Queue, bool, error) {
		page, err := c.topics.ListQueues(ctx, req)
		return page.GetQueues(), page.GetMore(), err
	})
}

// listItem is a cursor or a queue in a list.
type listItem interface {
	GetTopic() string
	GetName() string
}

func allPages[T listItem](topic string, list func(*logv1.ListConsumersRequest) (_ []T, more bool, _ error)) (all []T, _ error) {
	var last T
	for ; ; last = all[len(all)-1] {
		page, more, err := list(&logv1.ListConsumersRequest{Topic: topic, AfterTopic: last.GetTopic(), AfterName: last.GetName()})
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if !more || len(page) == 0 {
			return all, nil
		}
	}
}

// checkNames refuses invalid names, for requests in which an empty name has a meaning of its own.
func checkNames(topic, name string, isQueue bool) error {
	return recorderr.ToAPI(record.Consumer{Topic: topic, Name: name, Queue: isQueue}.Check())
}

// Describe returns the cursor's offset and lag, or fails with CURSOR_NOT_FOUND.
func (c *Cursor) Describe(ctx context.Context) (*logv1.Cursor, error) {
	if err := checkNames(c.topic, c.name, false); err != nil {
		return nil, err
	}
	page, err := c.client.topics.ListCursors(ctx, &logv1.ListConsumersRequest{Topic: c.topic, Name: c.name})
	if err != nil {
		return nil, err
	}
	if len(page.GetCursors()) == 0 {
		return nil, apierr.CursorNotFound{Topic: c.topic, Cursor: c.name}
	}
	return page.GetCursors()[0], nil
}

// Rewind puts the cursor at an earlier or later offset, and creates it if need be.
func (c *Cursor) Rewind(ctx context.Context, offset uint64) (*logv1.Cursor, error) {
	return c.client.topics.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: c.topic, Cursor: c.name, Offset: offset})
}

// Delete deletes the cursor. The records stay.
func (c *Cursor) Delete(ctx context.Context) error {
	_, err := c.client.topics.DeleteCursor(ctx, &logv1.DeleteCursorRequest{Topic: c.topic, Cursor: c.name})
	return err
}

// Describe returns the queue's settings and figures, or fails with QUEUE_NOT_FOUND.
func (q *Queue) Describe(ctx context.Context) (*logv1.Queue, error) {
	if err := checkNames(q.topic, q.name, true); err != nil {
		return nil, err
	}
	page, err := q.client.topics.ListQueues(ctx, &logv1.ListConsumersRequest{Topic: q.topic, Name: q.name})
	if err != nil {
		return nil, err
	}
	if len(page.GetQueues()) == 0 {
		return nil, apierr.QueueNotFound{Topic: q.topic, Queue: q.name}
	}
	return page.GetQueues()[0], nil
}

// Set changes the settings that are set in s, or fails with QUEUE_NOT_FOUND. Cron and CronZone also need the permission
// to produce.
func (q *Queue) Set(ctx context.Context, s *logv1.QueueSettings) (*logv1.Queue, error) {
	return q.client.topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: q.topic, Queue: q.name, Settings: s})
}

// Ensure is like Set, but creates a missing queue at the topic's lowest offset. s may be nil.
func (q *Queue) Ensure(ctx context.Context, s *logv1.QueueSettings) (*logv1.Queue, error) {
	return q.client.topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: q.topic, Queue: q.name, Settings: s, Create: true})
}

// EnsureAt is like Ensure, but a new queue begins at the given offset. An existing queue keeps its progress.
func (q *Queue) EnsureAt(ctx context.Context, offset uint64, s *logv1.QueueSettings) (*logv1.Queue, error) {
	return q.client.topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: q.topic, Queue: q.name, Settings: s, Create: true, Offset: &offset})
}

// Delete deletes the queue. The records and the dead letters stay.
func (q *Queue) Delete(ctx context.Context) error {
	_, err := q.client.topics.DeleteQueue(ctx, &logv1.DeleteQueueRequest{Topic: q.topic, Queue: q.name})
	return err
}
