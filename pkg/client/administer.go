package client

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/rpc/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Topics returns, sorted by name, the topics that begin with prefix and on which the caller has any
// permission. Like Create and Describe of a Topic, it needs a proxy or the leader.
func (c *Client) Topics(ctx context.Context, prefix string) (all []*logv1.Topic, _ error) {
	for after := ""; ; after = all[len(all)-1].GetName() {
		page, err := c.topics.ListTopics(ctx, &logv1.ListTopicsRequest{Prefix: prefix, After: after})
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetTopics()...)
		if !page.GetMore() || len(page.GetTopics()) == 0 {
			return all, nil
		}
	}
}

// Describe returns the topic's offsets, size and settings.
func (t *Topic) Describe(ctx context.Context) (*logv1.Topic, error) {
	if found, err := topiclist.Find(ctx, t.client.topics, t.name); found != nil || err != nil {
		return found, err
	}
	return nil, apierr.TopicNotFound{Topic: t.name, Why: "it does not exist, or you have no permission on it"}
}

// Create creates the topic without records, or fails with TOPIC_EXISTS. age is as for SetRetention.
func (t *Topic) Create(ctx context.Context, age time.Duration) (*logv1.Topic, error) {
	seconds, err := retainSeconds(age)
	if err != nil {
		return nil, err
	}
	return t.client.topics.CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: t.name, RetainSeconds: seconds})
}

// SetRetention sets how long the topic keeps records, in whole seconds. With 0, the cluster's
// retention applies. Through a proxy, both the proxy and the principal need the permission manage. On a connection to
// the leader, it needs a certificate of role admin.
func (t *Topic) SetRetention(ctx context.Context, age time.Duration) (*logv1.Topic, error) {
	seconds, err := retainSeconds(age)
	if err != nil {
		return nil, err
	}
	return t.client.topics.SetTopic(ctx, &logv1.SetTopicRequest{Topic: t.name, RetainSeconds: &seconds})
}

func retainSeconds(age time.Duration) (uint64, error) {
	if age < 0 || age%time.Second != 0 {
		return 0, apierr.Invalid{Field: "retain_seconds", Why: age.String() + " is negative or has a fraction of a second"}
	}
	return uint64(age / time.Second), nil
}

// Trim permanently deletes the records below an offset, also those that cursors and queues have not finished. It needs the
// same permission as SetRetention. With a handle from [Topic.WithID], it is idempotent.
func (t *Topic) Trim(ctx context.Context, before uint64) (*logv1.Topic, error) {
	return t.client.topics.TrimTopic(ctx, &logv1.TrimTopicRequest{Topic: t.name, TopicId: t.id, Before: before})
}

// Delete deletes the topic with its records. It returns the remaining topic that holds the most
// disk space, or nil if none holds any. It needs the same permission as SetRetention.
//
// To retry it, use a handle from [Topic.WithID]. By name alone, a retry could delete a topic that was created again.
func (t *Topic) Delete(ctx context.Context) (holdsMost *logv1.Topic, _ error) {
	res, err := t.client.topics.DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: t.name, TopicId: t.id})
	return res.GetHoldsMost(), err
}
