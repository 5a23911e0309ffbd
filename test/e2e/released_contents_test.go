package e2e_test

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// sample is what clients see of a sample's state. Its types are not the API's messages, because a later version may
// fill further fields of those.
type sample struct {
	dir string // has the sample's files

	Topics   map[string]sampleTopic // a topic with several partitions has an entry for each, like orders:1
	Requests []sampleRequest
	Tokens   []sampleToken // each commits one more record of a cursor
	Receipts []sampleToken // of the leased jobs

	Kafka            []sampleKafkaTopic
	Trails           []sampleTrail
	UniqueJobs       []string            // the topics whose records are unique jobs
	OpenTransactions []sampleTransaction // their topics are not in Topics
	Replaced         []sampleReplaced    `json:",omitempty"`

	// Unlisted are further topics that Topics leaves out, with all their partitions: a schedule appends to them, or a read
	// would wait for a transaction.
	Unlisted []string `json:",omitempty"`
	// IdleGroups names the cursors of groups without members. The leader deletes them a week after the group's last commit.
	IdleGroups []string `json:",omitempty"`
	// IdleSince is a time before that commit.
	IdleSince time.Time `json:",omitzero"`
}

type sampleTopic struct {
	ID, Lowest, Next, PinnedJobs                 uint64
	RetainSeconds, RetainBytes, TombstoneSeconds uint64
	KeepUnfinished                               bool
	KeyMode                                      logv1.KeyMode
	AppendOnly                                   bool
	CompactionLagSeconds                         uint64
	Compression                                  logv1.Compression `json:",omitempty"`

	Records   []sampleRecord
	Histories map[string][]sampleRecord // by key; empty for a deleted key
	Cursors   map[string]uint64         // the next offset, by name
	Queues    map[string]sampleQueue

	// Replaced has the offsets that the release's next compaction would remove. Another partition may have the newer record.
	Replaced []uint64 `json:",omitempty"`
}

type sampleRecord struct {
	Offset              uint64
	Timestamp           int64
	Key                 []byte
	Value               string // quoted, or the SHA-256 of a long one
	Headers             []string
	Tombstone           bool
	EmptyKey, NullValue bool `json:",omitempty"`
}

type sampleQueue struct {
	FirstOpen, Lag, Dead, Skipped                 uint64
	LeaseMs, MaxAttempts, MaxInFlight, MaxBlocked uint32
	BackoffMs, MaxBackoffMs, DeadAgeMs            uint64
	ByKey, Paused                                 bool
	RateLimit                                     uint32
	RatePeriodMs                                  uint64
	Cron, CronZone                                string
	Unique, SkipOverlap                           bool                 `json:",omitempty"`
	RateBurst                                     uint32               `json:",omitempty"`
	Jobs                                          map[uint64]sampleJob // by offset
}

type sampleJob struct {
	State      logv1.JobState
	Time       int64
	Failures   uint32
	Priority   uint32
	LastError  string
	DeadLetter *uint64
	Record     sampleRecord
}

type sampleToken struct{ Topic, Consumer, Text string }

// sampleRequest is a produce with a request id, and the offset that it got.
type sampleRequest struct {
	Topic, Key, ID string
	Value          string `json:",omitempty"` // ID if empty
	Offset         uint64
}

func (r sampleRequest) send(w *world, c *client.Client) (offset uint64) {
	offset, err := c.Topic(r.Topic).ProduceOnce(w.ctx, r.ID, &logv1.Record{Key: []byte(r.Key), Value: []byte(cmp.Or(r.Value, r.ID))})
	require.NoError(w.t, err)
	return offset
}

func sampleRecordOf(r *logv1.Record) sampleRecord {
	s := sampleRecord{Offset: r.GetOffset(), Timestamp: r.GetTimestamp(), Key: r.GetKey(), Value: fmt.Sprintf("%q", r.GetValue()), Tombstone: r.GetTombstone()}
	s.EmptyKey = r.GetEmptyKey()
	s.NullValue = r.GetNullValue()
	if len(r.GetValue()) > 64 {
		s.Value = fmt.Sprintf("%x", sha256.Sum256(r.GetValue()))
	}
	for _, h := range r.GetHeaders() {
		s.Headers = append(s.Headers, fmt.Sprintf("%s=%q", h.GetKey(), h.GetValue()))
	}
	return s
}

// readSampleTopics reads all topics but the unlisted ones, with their records, keys and consumers. It changes nothing.
func (w *world) readSampleTopics(c *client.Client, unlisted ...string) map[string]sampleTopic {
	list, err := logv1.NewTopicsClient(c.Conn()).ListTopics(w.ctx, &logv1.ListTopicsRequest{EachPartition: true})
	require.NoError(w.t, err)
	require.False(w.t, list.GetMore())
	topics := map[string]sampleTopic{}
	for _, t := range list.GetTopics() {
		if strings.HasSuffix(t.GetName(), openSuffix) {
			continue // a read would wait for the transaction
		}
		if whole, _, _ := strings.Cut(t.GetName(), ":"); slices.Contains(unlisted, whole) {
			continue
		}
		topic := c.Topic(t.GetName())
		s := sampleTopic{
			ID: t.GetId(), Lowest: t.GetLowest(), Next: t.GetNext(), PinnedJobs: t.GetPinnedJobs(),
			RetainSeconds: t.GetRetainSeconds(), RetainBytes: t.GetRetainBytes(), TombstoneSeconds: t.GetTombstoneSeconds(),
			KeepUnfinished: t.GetKeepUnfinished(), KeyMode: t.GetKeys(), AppendOnly: t.GetAppendOnly(), CompactionLagSeconds: t.GetCompactionLagSeconds(),
			Compression: t.GetCompression(), Cursors: map[string]uint64{}, Queues: map[string]sampleQueue{},
		}
		require.NoError(w.t, topic.ConsumeRange(w.ctx, s.Lowest, s.Next, func(r *logv1.Record) error {
			s.Records = append(s.Records, sampleRecordOf(r))
			return nil
		}))
		if s.KeyMode != logv1.KeyMode_KEY_MODE_UNSPECIFIED {
			s.Histories = w.readHistories(topic, s.Records)
		}
		cursors, err := c.Cursors(w.ctx, t.GetName())
		require.NoError(w.t, err)
		for _, cursor := range cursors {
			s.Cursors[cursor.GetName()] = cursor.GetNext()
		}
		queues, err := c.Queues(w.ctx, t.GetName())
		require.NoError(w.t, err)
		for _, q := range queues {
			s.Queues[q.GetName()] = w.readSampleQueue(c, q)
		}
		topics[t.GetName()] = s
	}
	return topics
}

// readHistories looks up the key of each record.
func (w *world) readHistories(topic *client.Topic, records []sampleRecord) map[string][]sampleRecord {
	histories := map[string][]sampleRecord{}
	for _, r := range records {
		histories[string(r.Key)] = nil
	}
	for key := range histories {
		for r, err := range topic.Key(key).History(w.ctx) {
			require.NoError(w.t, err)
			histories[key] = append(histories[key], sampleRecordOf(r))
		}
	}
	return histories
}

func (w *world) readSampleQueue(c *client.Client, q *logv1.Queue) sampleQueue {
	set := q.GetSettings()
	s := sampleQueue{
		FirstOpen: q.GetFirstOpen(), Lag: q.GetLag(), Dead: q.GetDead(), Skipped: q.GetSkipped(),
		LeaseMs: set.GetLeaseMs(), MaxAttempts: set.GetMaxAttempts(), MaxInFlight: set.GetMaxInFlight(), MaxBlocked: set.GetMaxBlocked(),
		BackoffMs: set.GetBackoffMs(), MaxBackoffMs: set.GetMaxBackoffMs(), DeadAgeMs: set.GetDeadAgeMs(),
		ByKey: set.GetByKey(), Paused: set.GetPaused(), RateLimit: set.GetRateLimit(), Cron: set.GetCron(), CronZone: set.GetCronZone(),
		Unique: set.GetUnique(), SkipOverlap: set.GetSkipOverlap(), RateBurst: set.GetRateBurst(), Jobs: map[uint64]sampleJob{},
	}
	if s.RateLimit > 0 {
		s.RatePeriodMs = set.GetRatePeriodMs()
	}
	for j, err := range c.Topic(q.GetTopic()).Queue(q.GetName()).Jobs(w.ctx, client.JobFilter{}) {
		require.NoError(w.t, err)
		job := sampleJob{j.GetState(), j.GetTime(), j.GetFailures(), j.GetPriority(), j.GetLastError(), j.DeadLetter, sampleRecordOf(j.GetRecord())}
		if job.State == logv1.JobState_JOB_STATE_LEASED {
			job.Time = 0 // each new leader starts the lease again
		}
		s.Jobs[j.GetOffset()] = job
	}
	return s
}

// requireContents requires exactly the sample's topics. It accepts only the changes that the passing of time explains.
func (s *sample) requireContents(w *world, c *client.Client) {
	topics := w.readSampleTopics(c, s.Unlisted...)
	require.Len(w.t, topics, len(s.Topics))
	for name, want := range s.Topics {
		got := topics[name].without(want.Replaced)
		want = want.without(want.Replaced)
		s.acceptExpiredGroups(want, got, time.Now())
		want.Records = want.withoutCompacted(got.Records)
		for queue, q := range want.Queues {
			q.acceptElapsed(got.Queues[queue], time.Now())
		}
		require.Equal(w.t, want, got, name)
	}
	s.requireKafkaContents(w)
	s.requireTrails(w, c)
	s.requireJobsUnique(w, c)
}

// without returns t as if it had no records at these offsets.
func (t sampleTopic) without(offsets []uint64) sampleTopic {
	if len(offsets) == 0 {
		return t
	}
	keep := func(records []sampleRecord) (kept []sampleRecord) {
		for _, r := range records {
			if !slices.Contains(offsets, r.Offset) {
				kept = append(kept, r)
			}
		}
		return kept
	}
	histories := map[string][]sampleRecord{}
	t.Records = keep(t.Records)
	for _, r := range t.Records {
		histories[string(r.Key)] = keep(t.Histories[string(r.Key)])
	}
	t.Histories = histories
	t.Replaced = nil
	return t
}

// acceptExpiredGroups removes the cursors of idle groups from want, if their time has come and got lacks them.
func (s *sample) acceptExpiredGroups(want, got sampleTopic, now time.Time) {
	const groupAge = 7 * 24 * time.Hour
	maps.DeleteFunc(want.Cursors, func(name string, _ uint64) bool {
		_, isListed := got.Cursors[name]
		return !isListed && slices.Contains(s.IdleGroups, name) && now.Sub(s.IdleSince) > groupAge
	})
}

// withoutCompacted returns t's records, except the replaced ones that got lacks. The leader may compact at any time.
func (t sampleTopic) withoutCompacted(got []sampleRecord) []sampleRecord {
	return slices.DeleteFunc(slices.Clone(t.Records), func(r sampleRecord) bool {
		isReplaced := slices.ContainsFunc(t.Records, func(other sampleRecord) bool {
			isNewer := other.Offset > r.Offset && slices.Equal(other.Key, r.Key)
			return isNewer && (other.Tombstone || t.KeyMode == client.KeysNewest)
		})
		return isReplaced && !slices.ContainsFunc(got, func(g sampleRecord) bool { return g.Offset == r.Offset })
	})
}

// acceptElapsed updates the jobs of q whose time has come, if got has done so too. A due job becomes ready or waits for its
// key, and a dead one is forgotten after dead_age. No setting delays either by more than a year.
func (q sampleQueue) acceptElapsed(got sampleQueue, now time.Time) {
	for offset, job := range q.Jobs {
		current, isListed := got.Jobs[offset]
		age := now.Sub(time.Unix(0, job.Time))
		switch job.State {
		case logv1.JobState_JOB_STATE_SCHEDULED, logv1.JobState_JOB_STATE_DELAYED:
			if age >= 0 && (current.State == logv1.JobState_JOB_STATE_READY || current.State == logv1.JobState_JOB_STATE_BLOCKED) {
				job.State = current.State
				job.Time = current.Time
				q.Jobs[offset] = job
			}
		case logv1.JobState_JOB_STATE_DEAD:
			if age.Milliseconds() >= int64(q.DeadAgeMs) && !isListed {
				delete(q.Jobs, offset)
			}
		}
	}
}

// endLeases makes the leased jobs ready, as an import or a restore does.
func (s *sample) endLeases() {
	for _, r := range s.Receipts {
		jobs := s.Topics[r.Topic].Queues[r.Consumer].Jobs
		for offset, job := range jobs {
			if job.State == logv1.JobState_JOB_STATE_LEASED {
				job.State = logv1.JobState_JOB_STATE_READY
				jobs[offset] = job
			}
		}
	}
}
