package deletions

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file says what the cluster may and must delete by itself. The quotes give the rules of topics.md, keys.md and
// queues.md in docs/guides, of docs/reference/behaviour.md and of retention's DESIGN.md, though not always word for word.

// cause is a kind of deletion.
type cause string

// allCauses lists what a run must see.
var allCauses []cause

func newCause(name cause) cause {
	allCauses = append(allCauses, name)
	return name
}

var (
	topicAge       = newCause("the topic's age")
	topicSize      = newCause("the topic's size")
	clusterAge     = newCause("the cluster's age")
	clusterSize    = newCause("the cluster's size")
	letterAge      = newCause("the age of dead letters")
	replaced       = newCause("compaction of a replaced record")
	keyDeleted     = newCause("compaction of a deleted key")
	tombstoneAge   = newCause("tombstone_age")
	trimmed        = newCause("a trim")
	erased         = newCause("an erasure")
	letterErased   = newCause("the erasure of a dead letter")
	recordsDeleted = newCause("DeleteRecords")
	allErased      = newCause("the erasure of a whole topic")

	acked           = newCause("an ack")
	cancelled       = newCause("a cancel")
	keyCancelled    = newCause("a cancel by key")
	purged          = newCause("a purge")
	rewound         = newCause("a rewind")
	jobTrimmed      = newCause("the trim of a job")
	jobErased       = newCause("the erasure of a job")
	jobLost         = newCause("the loss of a job's record")
	jobKeyDeleted   = newCause("the deletion of a job's key")
	pinKeyDeleted   = newCause("the deletion of a pinned job's key")
	keepSwitchedOff = newCause("switching keep_unfinished off")
	deadAge         = newCause("dead_age")

	groupExpired = newCause("the expiry of a group")
)

const (
	// maxFraming is the most bytes that a record takes besides its key, value and headers.
	maxFraming = 128
	// chunkBytes is how much of a topic a pack compresses together. The cluster's size deletes such records together.
	chunkBytes = 64 << 10
	// shortWhile is how long the model waits where the manual says "a few seconds" or "within seconds".
	shortWhile = 15 * time.Second
	// sizeDelay is how long a compacted record may count towards a size: "about a second".
	sizeDelay = 3 * time.Second
)

func tombstoneAgeOf(c record.TopicConfig) time.Duration { return cmp.Or(c.TombstoneAge, 24*time.Hour) }
func (q *queue) deadAge() time.Duration                 { return cmp.Or(q.config.DeadAge, 30*24*time.Hour) }

// isExempt reports whether the cluster's limits do not apply.
func isExempt(c record.TopicConfig) bool {
	return c.RetainAge > 0 || c.RetainSize > 0 || c.Keys != record.NoKeys || c.AppendOnly
}

// allowDeletions notes what the present settings let the cluster delete by now. It runs before and after each change of
// the model, since a check cannot tell on which side of the change something went.
func (m *model) allowDeletions() {
	for _, t := range m.topics {
		for _, r := range t.readable() {
			r.allow(m.agreedCauses(t, func(v view) []cause {
				return m.sparedBySegments(t, r, append(m.mayExpire(t, r, v), t.mayCompact(r, v)...))
			})...)
		}
		for _, q := range t.queues {
			for _, j := range q.jobs {
				j.allow(m.mayLose(t, q, j)...)
				if j.isDead() && time.Since(j.diedAt) >= q.deadAge() {
					j.allow(deadAge)
				}
			}
		}
	}
}

// ageOf returns the age at which a topic's records go, or 0.
func (m *model) ageOf(t *topic, v view) (time.Duration, cause) {
	if isExempt(v.TopicConfig) {
		return v.RetainAge, topicAge
	}
	age, why := v.cluster.Age, clusterAge
	name, isLetters := strings.CutSuffix(t.name, ".dead")
	if source := m.topics[name]; isLetters && source != nil && age > 0 {
		// Letters "stay until the longest dead_age of the queues has passed too".
		for _, q := range source.queues {
			age, why = max(age, q.deadAge()), letterAge
		}
	}
	return age, why
}

// mayExpire returns why retention may take a record from plain readers.
func (m *model) mayExpire(t *topic, r *item, v view) (causes []cause) {
	isKept := m.keepsUnfinished(t, v.TopicConfig) && !m.mayPass(t, r, v) || m.awaitsQueue(t, r, v.TopicConfig)
	if isKept && (v.KeepUnfinished || v.RetainSize == 0) || t.isPromised(r) || t.isHeld(r) {
		return nil
	}
	if age, why := m.ageOf(t, v); !isKept && age > 0 && time.Since(r.appendedAt) >= age {
		causes = append(causes, why)
	}
	if v.RetainSize > 0 && t.mayExceed(r, v) {
		causes = append(causes, topicSize)
	}
	if !isExempt(v.TopicConfig) && v.cluster.Size > 0 && m.mayExceed(t, r, m.sizeBesideJobs(int64(v.cluster.Size))) {
		causes = append(causes, clusterSize)
	}
	return causes
}

// mayPass is the rule of keep_unfinished: "Retention stops at the first job that some queue has yet to deliver. A topic
// without a queue keeps all its records."
func (m *model) mayPass(t *topic, r *item, v view) bool {
	for _, q := range t.queues {
		j := q.jobs[r.offset]
		if j == nil || j.ordered != "" || m.mayYield(t, q, j, v) { // a job and its record can go between two checks
			continue
		}
		if !j.isTracked {
			return false
		}
	}
	return len(t.queues) > 0
}

// mayCount reports whether a record may have counted towards a size since the last check.
func (r *item) mayCount() bool {
	return !r.isOpen && !r.isAborted && (r.isReadable() || time.Since(r.goneAt) < sizeDelay+checkInterval)
}

// maxBytes returns an upper bound of the size of the readable records from an offset on.
func (t *topic) maxBytes(from uint64) (sum int64) {
	from = max(from, t.lowest)
	for _, r := range t.records[from:] {
		if r.mayCount() {
			sum += r.maxSize
		}
	}
	return sum
}

// heldBytes returns an upper bound of what keep_unfinished counts for unfinished and dead jobs, wherever the queues have got to.
func (t *topic) heldBytes() (most int64) {
	for at := t.passed(); at <= t.next(); at++ {
		most = max(most, t.jobBytes(at)+t.maxBytes(at))
	}
	return most
}

// minBytes returns a lower bound of the size of r and the later records. It is 0 for the newest batch, which stays.
func (t *topic) minBytes(r *item) (sum int64) {
	if len(t.batchesAfter(r)) == 0 {
		return 0
	}
	for _, later := range t.records[r.offset:] {
		if later.isReadable() && !later.isErased {
			sum += int64(len(later.value))
		}
	}
	return sum
}

// batchesAfter returns the intact records of the batches after that of r.
func (t *topic) batchesAfter(r *item) []*item {
	return filter(t.records[r.offset:], func(later *item) bool { return later.isReadable() && !later.isErased && later.batch > r.batch })
}

// jobBytes returns an upper bound of the size of the records below an offset that have jobs.
func (t *topic) jobBytes(before uint64) (sum int64) {
	for _, r := range filter(t.records[:before], t.hasJob) {
		sum += r.maxSize
	}
	return sum
}

// mayExceed reports whether the topic can be above its own size while it keeps r: "A size deletes single records, also of one batch."
func (t *topic) mayExceed(r *item, v view) bool {
	switch {
	case t.config.KeepUnfinished:
		from := max(r.offset, t.lowest)
		return t.jobBytes(from)+t.maxBytes(from) > v.RetainSize-v.RetainSize/50
	case r.offset == t.next()-1:
		return false // "The newest batch stays even if it exceeds the size."
	case t.config.Keys == record.KeysNewest:
		return t.maxCompactedBytes(r.offset) > v.RetainSize
	}
	return t.maxBytes(r.offset) > v.RetainSize
}

// maxCompactedBytes is maxBytes with one record of each key: "frequent updates of one key push no other key out".
func (t *topic) maxCompactedBytes(from uint64) (sum int64) {
	largest := map[string]int64{}
	for _, r := range filter(t.records[from:], (*item).mayCount) {
		sum += max(r.maxSize-largest[r.key], 0)
		if r.key != "" {
			largest[r.key] = max(largest[r.key], r.maxSize)
		}
	}
	return sum
}

// mayCompact returns why compaction may remove a record.
func (t *topic) mayCompact(r *item, v view) []cause {
	isRipe := func(r *item) bool { return r != nil && !r.isWithinLag(v.TopicConfig) }
	switch {
	case r.changedAt.After(time.Now().Add(-tombstoneAgeOf(v.TopicConfig))):
	case isRipe(r.deletedBy):
		return []cause{keyDeleted}
	case isRipe(r.replacedBy) && v.Keys == record.KeysNewest:
		return []cause{replaced}
	case t.keepsLast(r):
	case r.isTombstone && isRipe(r) && time.Since(t.earliestApplied(r)) >= tombstoneAgeOf(v.TopicConfig):
		return []cause{tombstoneAge}
	}
	return nil
}

// isWithinLag follows "A compaction_lag spares the records that are younger than it", also in an erasure. Such a record
// stays, and makes no other record go.
func (r *item) isWithinLag(c record.TopicConfig) bool {
	return time.Since(r.appendedAt) < c.CompactionLag
}

// forceCompaction notes an erasure: "logd topic compact counts as one".
func (t *topic) forceCompaction() {
	if t.config.Keys != record.NoKeys {
		t.forcedTo = t.next()
	}
}

// compactionPause follows: compaction "runs on packed records ... a day after the last compaction, or after tombstone_age if
// that is shorter". With a lag, it waits "an eighth of the lag".
func compactionPause(c record.TopicConfig) time.Duration {
	return max(tombstoneAgeOf(c), c.CompactionLag/8) + shortWhile
}

// earliestApplied returns a lower bound of the time in "Once compaction has applied a tombstone, readers have
// tombstone_age to see it".
func (t *topic) earliestApplied(tombstone *item) time.Time {
	at := tombstone.appendedAt
	for _, r := range t.records[:tombstone.offset] {
		if r.deletedBy == tombstone && !r.isTombstone && r.seenAt.After(at) {
			at = r.seenAt
		}
	}
	return at
}

// passed returns the offset below which keep_unfinished certainly does not stop retention.
func (t *topic) passed() uint64 {
	if len(t.queues) == 0 {
		return t.lowest
	}
	end := t.stable()
	for _, q := range t.queues {
		end = min(end, q.reached)
		for offset, j := range q.jobs {
			if j.state == logv1.JobState_JOB_STATE_READY || !j.isTracked {
				end = min(end, offset)
			}
		}
	}
	return max(end, t.lowest)
}

// deadlines says how long the cluster may take for each deletion that is due.
type deadlines map[cause]time.Duration

// mustDelete returns why a settled cluster must take a record from plain readers.
func (m *model) mustDelete(t *topic, r *item) deadlines {
	v := view{t.config, m.voters[0].file.Retain}
	due := deadlines{}
	if m.hasTransaction(t) { // its batch may be the one that retention or compaction waits for
		return due
	}
	keeps := m.mayKeepUnfinished(t)
	mayPin := keeps || len(t.queues) > 0
	isPassed := (!keeps || t.lastOfBatch(r) < t.passed()) && !(mayPin && t.awaitsLag(r))
	if isPassed && !t.mayKeepStart() && !m.mayBeHeld(t) {
		// "A record may outlive its age by about 3% or a few seconds."
		// A restored one goes "within one more age if the log has younger records before" it.
		if age, why := m.ageOf(t, v); age > 0 && min(time.Since(r.appendedAt), time.Since(r.restoredAt)) >= age {
			due[why] = age*3/100 + shortWhile
		}
		if v.RetainSize > 0 && v.Keys != record.KeysNewest && t.minBytes(r) > v.RetainSize {
			due[topicSize] = shortWhile
		}
		if size := int64(v.cluster.Size); !isExempt(t.config) && size > 0 && t.jobBytes(t.next()) == 0 && m.minBytesAfter(t, r) > size {
			due[clusterSize] = shortWhile
		}
	}
	pause := compactionPause(t.config)
	if why := t.mustCompact(r, t.config.CompactionLag); why != "" {
		due[why] = pause
	}
	if r.isTombstone && r.isPacked && !r.isWithinLag(t.config) && !m.mayHide(t, r) && !t.mayAwaitRecord(r) {
		due[tombstoneAge] = 3 * pause // one until it is applied, and then "one to two times the topic's tombstone_age"
	}
	m.dropSegmentDeadlines(t, r, due)
	return due
}

// awaitsLag reports whether a lag may stop retention before r: with keep_unfinished, it "deletes no tombstone before compaction has
// applied it to the jobs".
func (t *topic) awaitsLag(r *item) bool {
	lag := t.config.CompactionLag
	return lag > 0 && slices.ContainsFunc(t.readable(), func(other *item) bool {
		return other.isTombstone && other.batch <= r.batch && time.Since(other.appendedAt) < lag+lag/8
	})
}

func (t *topic) lastOfBatch(r *item) uint64 {
	if n := slices.IndexFunc(t.records[r.offset:], func(later *item) bool { return later.batch > r.batch }); n > 0 {
		return r.offset + uint64(n) - 1
	}
	return t.next() - 1
}

// mustCompact returns why the next compaction must remove a record, or "".
func (t *topic) mustCompact(r *item, lag time.Duration) cause {
	isRipe := func(later *item) bool { return later != nil && later.isPacked && time.Since(later.appendedAt) >= lag }
	switch {
	case r.isTombstone:
		return ""
	case isRipe(r.deletedBy):
		return keyDeleted
	case t.config.Keys == record.KeysNewest && isRipe(r.replacedBy):
		return replaced
	}
	return ""
}

// mustForget returns why a queue must drop a job whose record stays or is pinned.
func (m *model) mustForget(t *topic, q *queue, j *job) deadlines {
	due := deadlines{}
	if j.isDead() && time.Since(j.diedAt) >= q.deadAge() {
		due[deadAge] = shortWhile
	}
	switch tombstone := j.record.tombstoneOfPin(); {
	case tombstone == nil, m.hasTransaction(t):
	case !tombstone.isReadable():
		due[pinKeyDeleted] = shortWhile // "Retention deletes no tombstone before compaction has applied it to the jobs."
	case tombstone.isPacked && !tombstone.isWithinLag(t.config):
		due[pinKeyDeleted] = compactionPause(t.config)
	}
	return due
}

// tombstoneOfPin returns the tombstone that must end the jobs of a pinned record, or nil.
func (r *item) tombstoneOfPin() *item {
	if r.isReadable() {
		return nil
	}
	return r.deletedBy
}

// history returns the offsets that reads by key give: the key's readable records after its last tombstone.
func (t *topic) history(key string) (offsets []uint64) {
	for _, r := range t.withKey(key) {
		if r.isReadable() && !r.isTombstone && r.deletedBy == nil {
			offsets = append(offsets, r.offset)
		}
	}
	return offsets
}
