package deletions

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// model is what the cluster should hold. It uses the product's configurations as plain data, and calls none of their methods.
type model struct {
	topics    map[string]*topic
	voters    []*voter
	leaders   []*voter  // the voters that may have led since the last check
	calmSince time.Time // the last election, or the last check at which the voters' files were not in force

	backups    map[string]*savedTopic // the newest of each topic
	erasedAt   map[string]time.Time   // the last call that may count as an erasure, by the topic's bare name
	restoredAt time.Time              // the end of the last restore

	groups      map[string]*group
	electedAt   time.Time
	longestStop time.Duration // of all voters at once
	doubtedAt   time.Time     // the last check at which that stop did not count towards ages
}

type voter struct {
	file    *config.Node // immutable
	earlier []earlierFile
}

// earlierFile is a replaced configuration, by which the leader may go until it hears of the new one.
type earlierFile struct {
	file  *config.Node
	until time.Time
}

// topic is a topic with one partition, or a partition.
type topic struct {
	name      string // red for partition 0, and then red:1
	shown     string // as lists show it and calls need it: red:0 once there are several partitions
	id        uint64
	config    record.TopicConfig
	changedAt time.Time
	lowest    uint64
	records   []*item // by offset, including the deleted ones
	queues    map[string]*queue
	cursors   map[string]*cursor

	inheritedAge  time.Duration // from the cluster; only in partition 0
	deletedQueues []string      // immutable, and only in partition 0

	given          pairs  // by Kafka's clients; immutable, and only in partition 0
	forcedTo       uint64 // an erasure has asked for the compaction of the records below it
	erasedTo       uint64 // the end when an erasure may last have named the last record
	compactedFrom  uint64 // the end when null values may last have become tombstones
	sparedFrom     uint64 // the end when the active segment last grew; a compaction may have begun with the records before
	appendOnlyFrom uint64
	start          reportedStart
	cuts           cutHistory
	requests       []*logv1.NewJob // those of the last Jobs.Add
	transaction    *transaction    // nil unless it has open records
	holds          []*hold         // immutable
	heldUntil      time.Time       // by the transactions that have ended; only in partition 0
}

// item is a record, a tombstone or a dead letter.
type item struct {
	fate
	offset      uint64
	batch       uint64 // the first offset that may be in the same batch
	key         string
	value       []byte // unique unless it is null, except that copies have that of their job
	nulls       nulls
	copyOf      *item // the job of a dead letter
	maxSize     int64 // with headers and framing
	appendedAt  time.Time
	seenAt      time.Time // the last check at which plain readers got it
	goneAt      time.Time // zero while plain readers get it
	dueAt       time.Time // zero unless it was scheduled
	changedAt   time.Time // zero unless it was a null value, and has become a tombstone
	replacedBy  *item     // the next record of its key
	deletedBy   *item     // the next tombstone of its key
	isTombstone bool
	isErased    bool
	isPacked    bool // certainly; any record may be
	isUnclaimed bool // it was scheduled while its topic had no queue
	isOpen      bool
	isAborted   bool

	priority      uint32
	requestID     requestID
	onlyQueue     string  // other queues skip it
	letter        *letter // nil unless it is one
	isFromCluster bool    // it is a tick or a dead letter

	restoredAt time.Time // zero unless it was restored
	cloneOf    *item     // nil unless it is in a backup, or was restored

	step int // orders the records of different partitions; 0 until the next check
}

type queue struct {
	name       string
	config     record.QueueConfig
	jobs       map[uint64]*job // the unfinished and the dead ones
	isOfReader bool            // only principals that may not produce have created and set it
	start      uint64          // where it was created, or last rewound to
	reached    uint64          // the queue has certainly read its topic up to here

	lastTick  time.Time // or the start of the series
	resumedAt time.Time
	leasedAt  []time.Time // under the present rate limit
}

type job struct {
	fate
	record      *item
	state       logv1.JobState // as last listed
	isTracked   bool           // it was scheduled, blocked or delivered, so retention may pass it
	deliveries  int
	deliveredAt int // the step of the last delivery, or 0
	isGivenUp   bool
	wasReleased bool
	diedAt      time.Time // zero unless it is dead
	letter      *letter   // nil unless it is dead
	dueAt       time.Time
	priority    uint32
	isUnread    bool // the queue was created or rewound after the append, and may not have found the priority yet
}

type cursor struct {
	next uint64
	keys map[string]*item // its consumer's copy of the topic: the last record that it has read of each key

	isFromGroup    bool // a Kafka group has created it
	isMovedByGroup bool // and no native call has moved it since
	mayHaveMoved   bool // a native reader has committed without a record
	isOrdered      bool // its group has just been deleted
	mayBeStopped   bool // by a restore, until it is rewound
	isStopped      bool // certainly
}

// fate says whether a record or a job may go, or must.
type fate struct {
	ordered  cause               // a call has deleted it
	allowed  []cause             // why it may have gone since the last check
	dueSince map[cause]time.Time // since when the cluster should have been deleting it
	history  []string
}

func (f *fate) note(format string, args ...any) {
	f.history = append(f.history, stamped(format, args...))
}

func (f *fate) order(c cause) {
	f.ordered = c
	f.note("must go now: %s", c)
}

func (f *fate) allow(causes ...cause) {
	for _, c := range causes {
		if !slices.Contains(f.allowed, c) {
			f.allowed = append(f.allowed, c)
		}
	}
}

func (r *item) isReadable() bool { return r.goneAt.IsZero() }
func (j *job) isDead() bool      { return !j.diedAt.IsZero() }
func (t *topic) next() uint64    { return uint64(len(t.records)) }

// original returns the record that a client has appended.
func (r *item) original() *item {
	if r.copyOf == nil {
		return r
	}
	return r.copyOf.original()
}

func (r *item) schedule(delay time.Duration) {
	if delay > 0 {
		r.dueAt = r.appendedAt.Add(delay)
	}
}

func (m *model) addTopic(name string, id uint64, c record.TopicConfig) {
	m.topics[name] = &topic{name: name, id: id, config: c, queues: map[string]*queue{}, cursors: map[string]*cursor{}}
}

// append adds a record, and its job to each queue.
func (t *topic) append(r *item) {
	r.offset = t.next()
	r.maxSize += int64(len(r.key)+len(r.value)) + maxFraming
	if t.config.AppendOnly {
		r.maxSize += writerBytes
	}
	r.isTombstone = r.isTombstone || t.deletesByNull(r)
	r.note("appended: key %q, %d bytes, tombstone %t, with %v", r.key, len(r.value), r.isTombstone, t.config)
	t.records = append(t.records, r)
	if !r.isOpen {
		t.reveal(r)
	}
}

// noteLater notes a later record of the same key.
func (r *item) noteLater(later *item) {
	if r.replacedBy == nil || later.offset < r.replacedBy.offset {
		r.replacedBy = later
		r.note("offset %d has the same key", later.offset)
	}
	if later.isTombstone && (r.deletedBy == nil || later.offset < r.deletedBy.offset) {
		r.deletedBy = later
		r.note("offset %d deletes its key", later.offset)
	}
}

// add gives the queue a new job, unless workers never get that record.
func (q *queue) add(r *item, isUnread bool) {
	if !r.isTombstone && !r.isErased && !r.isOpen && r.offset >= q.start && r.isFor(q) {
		q.jobs[r.offset] = &job{record: r, isTracked: !r.dueAt.IsZero() || r.priority > 0, dueAt: r.dueAt, priority: r.priority, isUnread: isUnread}
	}
}

func (t *topic) configure(c record.TopicConfig) {
	if c == t.config {
		return
	}
	for _, r := range t.records {
		if r.isReadable() || t.hasJob(r) {
			r.note("the topic now has %v", c)
		}
	}
	if t.config.KeepUnfinished && !c.KeepUnfinished && c.RetainSize > 0 {
		t.dropJobs(keepSwitchedOff, func(j *job) bool { return !j.record.isReadable() })
	}
	if !t.config.AppendOnly {
		t.appendOnlyFrom = t.next()
	}
	t.given = t.given.afterNativeChange(t.config, c)
	if c.RetainAge != t.config.RetainAge {
		t.inheritedAge = 0
	}
	wasCompacted := t.isCompacted()
	t.config = c
	t.changedAt = time.Now()
	if !wasCompacted {
		t.makeTombstones()
	}
}

func (t *topic) trim(before uint64, c cause) {
	for _, r := range filter(t.records[:before], (*item).isReadable) {
		r.order(c)
	}
	t.dropJobs(jobTrimmed, func(j *job) bool { return j.record.offset < before })
}

func (t *topic) dropJobs(c cause, matches func(*job) bool) {
	for _, q := range t.queues {
		q.drop(c, matches)
	}
}

func (q *queue) drop(c cause, matches func(*job) bool) {
	for _, j := range q.jobs {
		if matches(j) {
			j.order(c)
		}
	}
}

func (t *topic) hasJob(r *item) bool {
	for _, q := range t.queues {
		if q.jobs[r.offset] != nil {
			return true
		}
	}
	return false
}

func (t *topic) readable() []*item { return filter(t.records[t.lowest:], (*item).isReadable) }

func (t *topic) withKey(key string) []*item {
	return filter(t.records, func(r *item) bool { return key != "" && r.key == key && !r.isOpen })
}

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

// sorted returns the values of m in the order of their keys, so that a seed repeats its choices.
func sorted[K string | uint64, V any](m map[K]V) (values []V) {
	for _, k := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[k])
	}
	return values
}

const timeFormat = "15:04:05.000"

func stamped(format string, args ...any) string {
	return time.Now().UTC().Format(timeFormat) + " " + fmt.Sprintf(format, args...)
}
