package topics

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// countTimeout is how long a preview looks up append times and counts records. What is left then counts as lost.
const countTimeout = 2 * time.Second

// preview handles a SetTopicRequest that has one.
func (s *Service) preview(ctx context.Context, req *logv1.SetTopicRequest) (*logv1.Topic, error) {
	if fields := apiconf.TopicFields(req); fields != 0 {
		return nil, apierr.Invalid{Field: "preview", Why: "it excludes other settings; move " + fields.String() + " into it"}
	}
	change, fields, err := s.parseChange(ctx, apiconf.Previewed(req))
	if err != nil {
		return nil, err
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	rows, described, err := s.describeNamed(ctx, req.GetTopic())
	if err != nil {
		return nil, err
	}
	t := rows[0]
	next := t.Config.With(change, fields)
	if err := cmp.Or(replica.CheckUpdate(&t.Topic, change, fields), replica.CheckGrowth(s.Catalog, &t.Topic, next)); err != nil {
		return nil, err
	}
	if change.Keys == record.KeysNewest && s.servesQueues(t.Name) {
		return nil, &replica.TopicError{Topic: t.Name, Verdict: machine.CompactsJobs}
	}
	described.Preview = s.sumLosses(ctx, rows, next)
	return described, nil
}

// sumLosses counts what a configuration deletes in all partitions.
func (s *Service) sumLosses(ctx context.Context, rows []catalog.Topic, next record.TopicConfig) *logv1.TopicPreview {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	sum := new(logv1.TopicPreview)
	for _, t := range rows {
		extent, _ := s.Catalog.Space.Extent(t) // after an error, the estimate serves
		p := s.countLosses(ctx, t, extent.Lowest, next)
		if p.RetainSeconds != 0 { // the age of dead letters depends on each partition's queues
			sum.RetainSeconds = min(cmp.Or(sum.RetainSeconds, p.RetainSeconds), p.RetainSeconds)
		}
		sum.Records += p.Records
		sum.ScheduledJobs += p.ScheduledJobs
		sum.AtMost = sum.AtMost || p.AtMost
		sum.ClusterBytes = p.ClusterBytes
		s.addExcess(ctx, sum, t, extent.Lowest, next)
	}
	return sum
}

// addExcess adds to p what a size deletes in one partition. It searches as retention does.
func (s *Service) addExcess(ctx context.Context, p *logv1.TopicPreview, t catalog.Topic, lowest record.Offset, next record.TopicConfig) {
	size := uint64(next.RetainSize)
	keepsLess := isLowerLimit(t.Config.RetainSize, next.RetainSize) || t.Config.KeepUnfinished && !next.KeepUnfinished
	if size == 0 || !keepsLess {
		return
	}
	p.RetainBytes = size
	t = t.NoWait()
	search := s.Catalog.Space.FloorForSize
	if next.KeepUnfinished {
		search = s.Catalog.Space.FloorWithin
	}
	floor, searchErr := search(t, size)
	end, offsetErr := s.Catalog.Records.OffsetFrom(t, floor)
	isGuess := searchErr != nil || offsetErr != nil
	if next.KeepUnfinished {
		queues := s.frozenQueues(t)
		limit := t.FloorLimit(queues, lowest)
		// The floor frees nothing where it passes a job, so it may then rise further.
		isGuess = isGuess || queues.Has(t.Pins.From, min(end, limit)) && t.Bytes > size
		if isGuess || limit < end {
			end = limit
		}
	} else if isGuess {
		end = t.Next
	}
	records, isBound := s.Catalog.Records.Count(ctx, t, lowest, end)
	if records == 0 {
		return
	}
	// After an error, a size is 0.
	all, _ := s.Catalog.Space.BytesFrom(t, t.Floor)
	var kept uint64
	if position, _, err := s.Catalog.Records.Locate(t, end); err == nil {
		kept, _ = s.Catalog.Space.BytesFrom(t, position)
	}
	p.ExcessRecords += records
	p.ExcessBytes += all - min(kept, all)
	// With newest, the records that await compaction do not count towards the size.
	p.AtMost = p.AtMost || isGuess || isBound || next.Keys == record.KeysNewest
}

// frozenQueues returns copies of the jobs of a partition's queues. The state machine keeps changing the originals.
func (s *Service) frozenQueues(t catalog.Topic) (queues jobs.Tables) {
	for _, q := range s.Catalog.Consumers.QueuesOf(t.Name) {
		if q.Jobs != nil { // Raft may have restarted during the call, and replay entries from before the switch
			queues = append(queues, q.Jobs.Clone())
		}
	}
	return queues
}

// servesQueues reports whether any partition of a topic holds the jobs or the dead letters of a queue.
func (s *Service) servesQueues(name string) bool {
	rows, _ := s.Catalog.Select(name) // a missing topic has no queues
	return slices.ContainsFunc(rows, func(t catalog.Topic) bool {
		return len(s.Catalog.Consumers.QueuesOf(t.Name))+len(s.Catalog.Consumers.QueuesOf(strings.TrimSuffix(t.Name, record.DeadSuffix))) > 0
	})
}

// ageOf returns the retention period of a topic with that configuration, or 0 if it has none.
func (s *Service) ageOf(name string, c record.TopicConfig) time.Duration {
	if c.HasOwnRetention() {
		return c.RetainAge
	}
	age := time.Duration(s.Retention().GetAgeNanos())
	if source, isDead := strings.CutSuffix(name, record.DeadSuffix); isDead && age > 0 {
		for _, q := range s.Catalog.Consumers.QueuesOf(source) {
			age = max(age, q.Effective().DeadAge)
		}
	}
	return age
}

// countLosses never fails, since a shorter period may be the remedy for records that cannot be read.
func (s *Service) countLosses(ctx context.Context, t catalog.Topic, lowest record.Offset, next record.TopicConfig) *logv1.TopicPreview {
	p := new(logv1.TopicPreview)
	if t.Config.HasOwnRetention() && !next.HasOwnRetention() {
		p.ClusterBytes = uint64(s.Retention().GetBytes())
	}
	was := s.ageOf(t.Name, t.Config)
	age := s.ageOf(t.Name, next)
	after := t.Topic
	after.Config = next
	after.InheritsAge = t.InheritsAge && next.RetainAge == t.Config.RetainAge
	keepsLess := was == 0 || age < was || t.KeepsUnfinished() && !after.KeepsUnfinished()
	if age == 0 || !keepsLess {
		return p
	}
	queues := s.frozenQueues(t)
	e := expiry{catalog: s.Catalog, topic: t.NoWait(), lowest: lowest, age: age, now: s.Clock()}
	end := e.firstKept(ctx)
	if after.KeepsUnfinished() {
		end = min(end, t.FloorLimit(queues, lowest))
	} else {
		for _, q := range queues {
			p.ScheduledJobs += e.countDoomed(ctx, q, jobs.Scheduled)
			p.ScheduledJobs += e.countDoomed(ctx, q, jobs.Delayed)
		}
	}
	p.RetainSeconds = uint64((age + time.Second - 1) / time.Second)
	var isBound bool
	p.Records, isBound = s.Catalog.Records.Count(ctx, t, lowest, end)
	p.AtMost = e.hasGuessed || isBound || p.Records > 0 && after.SparesJobs() && queues.Has(lowest, end)
	return p
}

// expiry works out what a retention period deletes of a topic's readable records.
type expiry struct {
	catalog    *catalog.Catalog
	topic      catalog.Topic
	lowest     record.Offset
	age        time.Duration
	now        time.Time
	hasGuessed bool // an append time was unknown, so its record counts as lost
}

// firstKept returns the offset of the first record that has not expired.
func (e *expiry) firstKept(ctx context.Context) record.Offset {
	cutoff := e.now.Add(-e.age).UnixNano()
	offset, err := pack.Await(ctx, countTimeout, func() (record.Offset, error) { return e.catalog.Records.OffsetAt(e.topic, cutoff) })
	if err != nil {
		// In doubt, count every record as lost. A low count would make a harmful change look safe.
		e.hasGuessed = true
		return e.topic.Next
	}
	if offset == e.topic.Next || e.isKept(ctx, offset) {
		return offset
	}
	// The search has stopped at a stamp from the future, in any topic. Retention passes such stamps.
	e.hasGuessed = true
	expired := sort.Search(int(e.topic.Next-offset), func(i int) bool { return e.isKept(ctx, offset+record.Offset(i)) })
	return offset + record.Offset(expired)
}

// isKept reports whether a record is known to be younger than the age.
func (e *expiry) isKept(ctx context.Context, offset record.Offset) bool {
	left := e.expiresAt(ctx, offset).Sub(e.now)
	return left > 0 && left <= e.age+clock.Tolerance
}

// countDoomed counts the waiting jobs of one state whose records expire before they are due. The queue must be frozen.
func (e *expiry) countDoomed(ctx context.Context, queue *jobs.Table, state jobs.State) (n uint64) {
	// Append times rise with the offsets, so each remaining record expires between these two. That spares most lookups.
	earliest := e.now
	latest := e.now.Add(e.age)
	for j := range queue.Rows(state, e.lowest) {
		due := j.Time.Time()
		if due.After(earliest) && due.Before(latest) {
			if expires := e.expiresAt(ctx, j.Offset); expires.After(earliest) {
				earliest = expires
			}
		}
		if due.After(earliest) {
			n++
		}
	}
	return n
}

// expiresAt returns when a record expires, or the present if that is unknown.
func (e *expiry) expiresAt(ctx context.Context, offset record.Offset) time.Time {
	appended, err := pack.Await(ctx, countTimeout, func() (int64, error) {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		_, appended, err := e.catalog.Records.Locate(e.topic, offset)
		return appended, err
	})
	if err != nil {
		e.hasGuessed = true
		return e.now
	}
	return time.Unix(0, appended).Add(e.age)
}
