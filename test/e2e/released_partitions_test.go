package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the parts of a sample that need format 4: partitions, audit trails, and urgent, unique and periodic jobs.

// writeGrown makes a topic that grows from one partition to three, so that a key has records in two of them. Its cursor is
// older than the growth. So is its queue, which it has only without keys.
func (s *sampleWriter) writeGrown(name string, settings client.TopicSettings) {
	ctx := s.w.ctx
	topic := s.create(name, settings)
	if settings.Keys == nil {
		s.ok(topic.Queue("work").Ensure(ctx, &logv1.QueueSettings{}))
	}
	keys := []string{"ann", "bob", "cy", "dee", "eve", "flo"}
	produce := func() {
		for _, key := range keys {
			s.ok(topic.Produce(ctx, &logv1.Record{Key: []byte(key), Value: []byte("of " + key)}))
		}
	}
	produce()
	s.ok(topic.Cursor("billing").Rewind(ctx, 2))
	s.ok(topic.Set(ctx, client.TopicSettings{Partitions: new(uint32(3))}))
	produce()
	s.produce(name, keys...)
}

// writeUrgentJobs makes a queue with a rate limit, whose jobs have these priorities, by offset: none, 9, 1 and 5.
func (s *sampleWriter) writeUrgentJobs(name string) {
	topic := s.create(name, client.TopicSettings{})
	s.ok(topic.Queue("work").Ensure(s.w.ctx, &logv1.QueueSettings{RateLimit: new(uint32(5000)), RatePeriodMs: new(uint64(2000))}))
	for _, priority := range []int{0, 9, 1, 5} {
		s.ok(topic.Add(s.w.ctx, client.NewJob{Record: &logv1.Record{Value: fmt.Append(nil, priority)}, Priority: priority}))
	}
}

// writeUniqueJobs makes a unique job that is ready, one that waits, and one that was moved by its key.
func (s *sampleWriter) writeUniqueJobs(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{Keys: new(client.KeysHistory)})
	q := topic.Queue("work")
	s.ok(q.Ensure(ctx, &logv1.QueueSettings{}))
	for _, key := range []string{"ready", "waiting", "moved"} {
		job := client.NewJob{Record: &logv1.Record{Key: []byte(key)}, Unique: true}
		if key == "waiting" {
			job.Due = client.After(sampleDelay)
		}
		s.ok(topic.Add(ctx, job))
	}
	s.ok(q.MoveKey(ctx, client.After(sampleDelay), "moved"))
	s.UniqueJobs = append(s.UniqueJobs, name)
}

// writePeriodicJobs makes a queue whose schedule has ticked. It is paused, so that the sample stays the same at any later time.
func (s *sampleWriter) writePeriodicJobs(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{})
	q := topic.Queue("work")
	s.ok(q.Ensure(ctx, &logv1.QueueSettings{Cron: new("@every 1s"), CronZone: new("Europe/Berlin")}))
	s.w.until("the schedule ticks", func() error {
		got, err := topic.Describe(ctx)
		if err == nil && got.GetNext() == 0 {
			return errors.New("the topic is empty")
		}
		return err
	})
	s.ok(q.Set(ctx, &logv1.QueueSettings{Paused: new(true)}))
}

// writeTrail makes an append-only topic, and its digests in a folder of the sample.
func (s *sampleWriter) writeTrail(name string) {
	topic := s.create(name, client.TopicSettings{AppendOnly: new(true)})
	s.produce(name, "ann", "bob", "cy")
	digested, err := audit.Digest(s.w.ctx, topic, filepath.Join(s.dir, sampleDigests, name), audit.DigestOptions{})
	require.NoError(s.w.t, err)
	s.Trails = append(s.Trails, sampleTrail{name, digested.Head})
}

type sampleTrail struct {
	Topic string
	Head  audit.Hash
}

// requireTrails verifies the append-only topics against the digests that the release has made.
func (s *sample) requireTrails(w *world, c *client.Client) {
	for _, trail := range s.Trails {
		records := audit.ReadTopic(w.ctx, c.Topic(trail.Topic))
		report, err := audit.Verify(w.ctx, records, filepath.Join(s.dir, sampleDigests, trail.Topic), audit.VerifyOptions{Heads: []audit.Hash{trail.Head}})
		require.NoError(w.t, err)
		require.Equal(w.t, s.Topics[trail.Topic].Next, report.Matched)
	}
}

// requireJobsUnique requires that a second job for the key of each stored unique job is refused.
func (s *sample) requireJobsUnique(w *world, c *client.Client) {
	for _, name := range s.UniqueJobs {
		for _, r := range s.Topics[name].Records {
			_, err := c.Topic(name).Add(w.ctx, client.NewJob{Record: &logv1.Record{Key: r.Key}, Unique: true})
			require.Equal(w.t, apierr.ReasonConflict, apierr.ReasonOf(err), "%s in %s: %v", r.Key, name, err)
		}
	}
}

// requireUrgentFirst finishes the jobs that have a priority, which must come first and in its order. It removes them from q.
func (q sampleQueue) requireUrgentFirst(w *world, queue *client.Queue) {
	urgent := slices.DeleteFunc(slices.Collect(maps.Values(q.Jobs)), func(j sampleJob) bool { return j.Priority == 0 })
	slices.SortFunc(urgent, func(a, b sampleJob) int { return int(a.Priority) - int(b.Priority) })
	for _, want := range urgent {
		require.Equal(w.t, want.Record, sampleRecordOf(w.finishNextJob(queue).GetRecord()))
		delete(q.Jobs, want.Record.Offset)
	}
}

// requireTicks resumes a periodic queue. It must deliver its stored jobs, and then a new one.
func (t sampleTopic) requireTicks(w *world, queue *client.Queue) {
	_, err := queue.Set(w.ctx, &logv1.QueueSettings{Paused: new(false)})
	require.NoError(w.t, err)
	for _, want := range t.Records {
		want.Headers = nil // a delivery lacks the header that names the job's queue
		require.Equal(w.t, want, sampleRecordOf(w.finishNextJob(queue).GetRecord()))
	}
	require.Equal(w.t, t.Next, w.finishNextJob(queue).GetRecord().GetOffset())
	_, err = queue.Set(w.ctx, &logv1.QueueSettings{Paused: new(true)})
	require.NoError(w.t, err)
}

func (w *world) finishNextJob(queue *client.Queue) *logv1.Delivery {
	w.t.Helper()
	got, err := queue.Receive(w.ctx, client.ReceiveOptions{Wait: waitTimeout})
	require.NoError(w.t, err)
	require.Len(w.t, got, 1)
	_, err = queue.Ack(w.ctx, got[0].GetReceipt())
	require.NoError(w.t, err)
	return got[0]
}
