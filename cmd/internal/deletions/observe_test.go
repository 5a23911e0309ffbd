package deletions

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// seenTopic is all that a client can read of a topic.
type seenTopic struct {
	*logv1.Topic
	records map[uint64]*logv1.Record
	queues  map[string]seenQueue
	cursors map[string]uint64

	key     string        // each check reads one key
	newest  *logv1.Record // nil: the key does not exist
	history []uint64
	whole   *wholeKey // only in the first of several partitions with keys

	skipsHistory, skipsScan bool // they would wait for a transaction
}

type seenQueue struct {
	*logv1.Queue
	jobs map[uint64]*logv1.Job
}

// observe reads the whole cluster at one instant. Virtual time stands still unless a read has to wait.
func (w *world) observe() map[string]*seenTopic {
	var err error
	for range 20 {
		leader := w.cluster.leader()
		began := time.Now()
		ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
		var seen map[string]*seenTopic
		seen, err = w.readAll(ctx, leader.client, keys[len(w.steps)%len(keys)])
		cancel()
		if time.Since(began) > 0 {
			continue
		}
		if err == nil {
			return seen
		}
		time.Sleep(time.Second) // a new leader may have to fetch files
	}
	w.violation("cannot be read", "the cluster: %v", err)
	return nil
}

func (m *model) readAll(ctx context.Context, c *client.Client, key string) (map[string]*seenTopic, error) {
	topics, topicsErr := logv1.NewTopicsClient(c.Conn()).ListTopics(ctx, &logv1.ListTopicsRequest{EachPartition: true})
	queues, queuesErr := c.Queues(ctx, "")
	cursors, cursorsErr := c.Cursors(ctx, "")
	if err := cmp.Or(topicsErr, queuesErr, cursorsErr); err != nil {
		return nil, err
	}
	seen := map[string]*seenTopic{}
	for _, t := range topics.Topics {
		s := &seenTopic{Topic: t, key: key, records: map[uint64]*logv1.Record{}, queues: map[string]seenQueue{}, cursors: map[string]uint64{}}
		seen[modelName(t.Name)] = s
		known := m.topics[modelName(t.Name)]
		mayWait := known != nil && m.hasTransaction(known) && m.lacksRecords(known.base(), topics.Topics)
		s.skipsHistory = mayWait || known != nil && known.hidesHistory(key)
		s.skipsScan = mayWait || hidesRecords(m.partitionsOf(record.BaseTopic(t.Name)))
		if err := cmp.Or(s.readRecords(ctx, c.Topic(t.Name)), s.readKey(ctx, c.Topic(t.Name).Key(key)), s.readWholeKey(ctx, c)); err != nil {
			return nil, fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	for _, q := range queues {
		jobs, err := readJobs(readableJobs(ctx, c, q))
		if err != nil {
			return nil, fmt.Errorf("queue %s/%s: %w", q.Topic, q.Name, err)
		}
		seen[modelName(q.Topic)].queues[q.Name] = seenQueue{q, jobs}
	}
	for _, cursor := range cursors {
		if !strings.HasPrefix(cursor.Name, redrivePrefix) { // the next redrive shows where those are
			seen[modelName(cursor.Topic)].cursors[cursor.Name] = cursor.Next
		}
	}
	return seen, nil
}

// lacksRecords reports whether the cluster has appended records of its own to a topic since the last check.
func (m *model) lacksRecords(name string, listed []*logv1.Topic) bool {
	return slices.ContainsFunc(listed, func(t *logv1.Topic) bool {
		known := m.topics[modelName(t.Name)]
		return record.BaseTopic(t.Name) == name && (known == nil || t.Next > known.next())
	})
}

// readableJobs returns a queue's jobs below the stable offset. A list would wait for held ones, so it then reads them one by one.
func readableJobs(ctx context.Context, c *client.Client, q *logv1.Queue) iter.Seq2[*logv1.Job, error] {
	queue := c.Topic(q.Topic).Queue(q.Name)
	if q.Held == 0 {
		return queue.Jobs(ctx, client.JobFilter{})
	}
	return func(yield func(*logv1.Job, error) bool) {
		for j, err := range queue.Jobs(ctx, client.JobFilter{State: logv1.JobState_JOB_STATE_DEAD}) {
			if !yield(j, err) {
				return
			}
		}
		t, err := c.Topic(q.Topic).Describe(ctx)
		if err != nil {
			yield(nil, err)
			return
		}
		for offset := q.FirstOpen; offset < t.Next-t.Undecided; offset++ {
			j, err := queue.Job(ctx, offset)
			if j.GetState() != logv1.JobState_JOB_STATE_FINISHED && !yield(j, err) {
				return
			}
		}
	}
}

// readJobs returns those of a queue's listed jobs that can run.
func readJobs(listed iter.Seq2[*logv1.Job, error]) (map[uint64]*logv1.Job, error) {
	jobs := map[uint64]*logv1.Job{}
	for j, err := range listed {
		if err != nil {
			return nil, err
		}
		// A placeholder is listed as ready until a worker's call has skipped it.
		isSkipped := client.IsErased(j.Record) && j.State == logv1.JobState_JOB_STATE_READY
		if j.Record != nil && !isSkipped {
			jobs[j.Offset] = j
		}
	}
	return jobs, nil
}

func (s *seenTopic) readRecords(ctx context.Context, t *client.Topic) error {
	stable := s.Next - s.Undecided
	if s.Lowest >= stable {
		return nil
	}
	return t.WithTimes().ConsumeRange(ctx, s.Lowest, stable, func(r *logv1.Record) error {
		s.records[r.Offset] = r
		return nil
	})
}

func (s *seenTopic) readKey(ctx context.Context, k client.Key) (err error) {
	if s.Keys == logv1.KeyMode_KEY_MODE_UNSPECIFIED {
		return nil
	}
	s.newest, err = k.Get(ctx)
	if apierr.ReasonOf(err) == apierr.ReasonKeyNotFound { // a key whose value is erased still has a history
		err = nil
	}
	if err != nil || s.Keys != client.KeysHistory || s.skipsHistory {
		return err
	}
	for r, err := range k.History(ctx) {
		if err != nil {
			return err
		}
		s.history = append(s.history, r.Offset)
	}
	return nil
}

func (s *seenTopic) config() record.TopicConfig {
	c := record.TopicConfig{
		RetainAge: time.Duration(s.RetainSeconds) * time.Second, RetainSize: int64(s.RetainBytes), KeepUnfinished: s.KeepUnfinished,
		Keys: record.KeyMode(s.Keys), TombstoneAge: time.Duration(s.TombstoneSeconds) * time.Second, AppendOnly: s.AppendOnly,
		CompactionLag: time.Duration(s.CompactionLagSeconds) * time.Second, Compression: record.Compression(s.Compression),
	}
	if !strings.HasSuffix(s.Name, ".dead") { // the count of those follows the queues, and is no setting
		c.Partitions = s.Partitions
	}
	return c
}

func (q seenQueue) config() record.QueueConfig {
	s := q.Settings
	return record.QueueConfig{
		Lease: time.Duration(s.GetLeaseMs()) * time.Millisecond, MaxAttempts: uint8(s.GetMaxAttempts()), MaxOpen: s.GetMaxInFlight(),
		ByKey: s.GetByKey(), Paused: s.GetPaused(), MaxBlocked: s.GetMaxBlocked(), DeadAge: time.Duration(s.GetDeadAgeMs()) * time.Millisecond,
		Backoff: time.Duration(s.GetBackoffMs()) * time.Millisecond, MaxBackoff: time.Duration(s.GetMaxBackoffMs()) * time.Millisecond,
		RateLimit: s.GetRateLimit(), RatePeriod: time.Duration(s.GetRatePeriodMs()) * time.Millisecond, Cron: s.GetCron(), CronZone: s.GetCronZone(),
		Unique: s.GetUnique(), SkipOverlap: s.GetSkipOverlap(), RateBurst: s.GetRateBurst(),
	}
}
