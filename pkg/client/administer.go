package client

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/topiclist"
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

// Describe returns the topic's offsets, size and settings. With several partitions, the offsets and sizes are their sums.
func (t *Topic) Describe(ctx context.Context) (*logv1.Topic, error) {
	if found, err := topiclist.Find(ctx, t.client.topics, t.name); found != nil || err != nil {
		return found, err
	}
	return nil, apierr.TopicNotFound{Topic: t.name, Why: topiclist.ExplainAbsence(ctx, t.client.topics, t.name)}
}

// Partitions describes each partition of the topic, in their order. Pass their names, like orders:1, to [Client.Topic].
// For a topic with one partition, or the handle of a partition, it returns what Describe does.
func (t *Topic) Partitions(ctx context.Context) ([]*logv1.Topic, error) {
	whole, err := t.Describe(ctx)
	if err != nil {
		return nil, err
	}
	return topiclist.Partitions(ctx, t.client.topics, whole)
}

// TopicSettings are the settings to give a topic. A nil field keeps its value. A topic with an age or a size of its own
// is exempt from the cluster's retention.
type TopicSettings struct {
	RetainAge      *time.Duration // how long the topic keeps records, in whole seconds; 0: no age of its own
	RetainSize     *uint64        // how many bytes of records it keeps, before compression; 0: no size of its own
	KeepUnfinished *bool          // retention deletes no job that a queue has yet to finish; it needs a RetainSize

	// Keys gives the topic an index for [Topic.Key], at any time, and exempts it from the cluster's retention. A topic
	// never loses its keys. KeysNewest permanently deletes all but the newest record of each key.
	Keys *logv1.KeyMode
	// TombstoneAge is how long readers have to see a deletion, in whole seconds; 0: a day. Slower ones must start over.
	// A tombstone keeps its key on disk for at least that long.
	TombstoneAge *time.Duration

	// AppendOnly lets records leave only by RetainAge or an erasure, and exempts the topic from the cluster's retention. The leader
	// adds the headers logd-writer and logd-salt to each new record. A call that clears it must set nothing else.
	AppendOnly *bool

	// Partitions is how many partitions the topic has, up to 1,000. The count can only grow. With several, a call with an offset
	// must name one, like orders:1, or it fails with PARTITIONED. RetainSize applies to each.
	Partitions *uint32
	// CompactionLag is how long compaction spares a record, in whole seconds. An erasure does not wait for it.
	CompactionLag *time.Duration
	// Compression is Zstd if the leader should compress large batches before it replicates them.
	Compression *logv1.Compression
}

// The values of [TopicSettings.Keys].
const (
	KeysHistory = logv1.KeyMode_KEY_MODE_HISTORY // keep every record of a key
	KeysNewest  = logv1.KeyMode_KEY_MODE_NEWEST  // keep only the newest
)

// The values of [TopicSettings.Compression].
const (
	NoCompression = logv1.Compression_COMPRESSION_UNSPECIFIED // records are compressed only later, in the background
	Zstd          = logv1.Compression_COMPRESSION_ZSTD        // the leader compresses large batches
)

func (s TopicSettings) request(topic string) (req *logv1.SetTopicRequest, err error) {
	req = &logv1.SetTopicRequest{
		Topic: topic, RetainBytes: s.RetainSize, KeepUnfinished: s.KeepUnfinished, Keys: s.Keys, AppendOnly: s.AppendOnly, Partitions: s.Partitions,
		Compression: s.Compression,
	}
	if s.RetainAge != nil {
		req.RetainSeconds, err = seconds("retain_seconds", *s.RetainAge)
	}
	if s.TombstoneAge != nil && err == nil {
		req.TombstoneSeconds, err = seconds("tombstone_seconds", *s.TombstoneAge)
	}
	if s.CompactionLag != nil && err == nil {
		req.CompactionLagSeconds, err = seconds("compaction_lag_seconds", *s.CompactionLag)
	}
	return req, err
}

func seconds(field string, age time.Duration) (*uint64, error) {
	if age < 0 || age%time.Second != 0 {
		return nil, apierr.Invalid{Field: field, Why: age.String() + " is negative or has a fraction of a second"}
	}
	return new(uint64(age / time.Second)), nil
}

// Create creates the topic without records, or fails with TOPIC_EXISTS. age is as for SetRetention.
func (t *Topic) Create(ctx context.Context, age time.Duration) (*logv1.Topic, error) {
	return t.CreateWith(ctx, TopicSettings{RetainAge: &age})
}

// CreateWith is like Create, with any settings. Except for Partitions and Compression, one that is not zero needs the same
// permission as Set.
func (t *Topic) CreateWith(ctx context.Context, s TopicSettings) (*logv1.Topic, error) {
	req, err := s.request(t.name)
	if err != nil {
		return nil, err
	}
	return t.client.topics.CreateTopic(ctx, apiconf.CreateRequest(req))
}

// Set changes the topic's settings. A lower limit deletes records permanently. Through a proxy, both the proxy and the
// principal need the permission manage. On a connection to the leader, it needs a certificate of role admin.
func (t *Topic) Set(ctx context.Context, s TopicSettings) (*logv1.Topic, error) {
	req, err := s.request(t.name)
	if err != nil {
		return nil, err
	}
	return t.client.topics.SetTopic(ctx, req)
}

// Preview checks the settings as Set does, but changes nothing. It returns the topic, whose field Preview says what
// retention would delete.
func (t *Topic) Preview(ctx context.Context, s TopicSettings) (*logv1.Topic, error) {
	req, err := s.request(t.name)
	if err != nil {
		return nil, err
	}
	return t.client.topics.SetTopic(ctx, apiconf.PreviewRequest(req))
}

// Ensure is like Set, but creates a missing topic. It retries after transient errors until ctx ends.
func (t *Topic) Ensure(ctx context.Context, s TopicSettings) (*logv1.Topic, error) {
	return retry(ctx, apierr.CanRetryIdempotent, func(ctx context.Context) (*logv1.Topic, error) {
		switch created, err := t.CreateWith(ctx, s); {
		case apierr.ReasonOf(err) != apierr.ReasonTopicExists:
			return created, err
		case s == TopicSettings{}:
			return t.Describe(ctx)
		}
		return t.Set(ctx, s)
	})
}

// SetRetention is [Topic.Set] with only a RetainAge.
func (t *Topic) SetRetention(ctx context.Context, age time.Duration) (*logv1.Topic, error) {
	return t.Set(ctx, TopicSettings{RetainAge: &age})
}

// Trim permanently deletes the records below an offset, also those that cursors and queues have not finished. It needs the
// same permission as Set. With a handle from [Topic.WithID], it is idempotent.
func (t *Topic) Trim(ctx context.Context, before uint64) (*logv1.Topic, error) {
	return t.client.topics.TrimTopic(ctx, &logv1.TrimTopicRequest{Topic: t.name, TopicId: t.id, Before: before})
}

// TrimTo is Trim for a Bound. AtTime and BeforeEnd(0) trim all partitions. Other bounds need the name of one partition.
func (t *Topic) TrimTo(ctx context.Context, to Bound) (*logv1.Topic, error) {
	move := jobrange.Move{Kind: jobrange.Trim, Topic: t.name, TopicID: t.id}
	if err := move.Locate(ctx, jobrange.Over(t.client.Conn()), to.at); err != nil {
		return nil, err
	}
	return t.client.topics.TrimTopic(ctx, move.TrimRequest())
}

// Delete deletes the topic with its records. It returns the remaining topic that holds the most
// disk space, or nil if none holds any. It needs the same permission as Set.
//
// To retry it, use a handle from [Topic.WithID]. By name alone, a retry could delete a topic that was created again.
func (t *Topic) Delete(ctx context.Context) (holdsMost *logv1.Topic, _ error) {
	res, err := t.client.topics.DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: t.name, TopicId: t.id})
	return res.GetHoldsMost(), err
}
