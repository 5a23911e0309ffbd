package deletions

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// check compares the cluster with the model. Where the manual leaves a choice, the model then follows the cluster.
func (w *world) check() {
	seen := w.observe()
	w.noteElection()
	if w.revealNewRecords(seen) {
		return
	}
	w.allowDeletions()
	w.checkTopics(seen)
	for _, t := range sorted(w.topics) {
		t.shown = seen[t.name].Name
		w.checkSettings(t, seen[t.name])
		w.checkPartitions(t)
		w.noteGap(t, seen[t.name])
		w.checkNewRecords(t, seen[t.name])
		for _, r := range t.records {
			r.step = cmp.Or(r.step, len(w.steps))
		}
	}
	w.allowDeletions()
	if w.doubtedTime() > 0 {
		w.doubtedAt = time.Now()
	}
	if !w.isSettled() || w.doubtedTime() > 0 {
		w.calmSince = time.Now()
	}
	for _, t := range sorted(w.topics) {
		s := seen[t.name]
		w.noteAssumedStart(t)
		w.checkRecords(t, s)
		w.noteCuts(t)
		w.checkWriters(t, s)
		w.checkKey(t, s)
		w.checkCursors(t, s)
		w.checkQueues(t, s)
	}
	for _, t := range w.topics {
		w.checkWholeKey(t, seen[t.name])
	}
	w.checkedAt = time.Now()
	w.leaders = []*voter{w.cluster.leader().voter}
	for _, v := range w.voters {
		v.earlier = filter(v.earlier, func(e earlierFile) bool { return e.until.After(w.checkedAt) })
	}
}

func (w *world) noteElection() {
	leader := w.cluster.leader()
	if term := leader.agent.View().Term; term != w.term {
		w.logf("  %s leads", leader.file.Name)
		w.term = term
		w.electedAt = time.Now()
		w.leaders = w.voters
		w.calmSince = time.Now()
		w.equalSince = time.Now()
	}
}

func (w *world) checkTopics(seen map[string]*seenTopic) {
	for _, t := range w.topics {
		if s := seen[t.name]; s == nil || s.Id != t.id {
			w.violation("deleted without a cause", "topic %s", t.name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		s := seen[name]
		if w.topics[name] != nil {
			continue
		}
		if first := w.topics[record.BaseTopic(name)]; first != nil {
			w.addPartition(name, s, first) // checkPartitions judges it
			continue
		}
		isDeclared := w.anyAccepts(w.leaders, func(file *config.Node) bool {
			_, exists := blockOf(file, name)
			return exists
		})
		if !isDeclared && name != "default" && !strings.HasSuffix(name, ".dead") {
			w.violation("exists again", "topic %s", name)
		}
		w.addTopic(name, s.Id, record.TopicConfig{})
	}
}

func (w *world) checkSettings(t *topic, s *seenTopic) {
	if c := s.config(); c != t.config {
		if !w.mayDeclare(t, c) {
			w.violation("changed without a cause", "topic %s has %v, not %v", t.name, c, t.config)
		}
		w.logf("  a block gives %s %v", t.name, c)
		w.countChanges("block", t.config, c)
		t.configure(c)
	}
	declared := withBlock(t.config, w.voters[0].file, t.name)
	exceedsQuota := len(w.topics)+partitionCount(declared)-partitionCount(t.config) > w.cluster.leader().file.Topics.Max
	if !w.areFilesEqual() || !w.canHave(t, declared) || declared.Partitions > t.config.Partitions && exceedsQuota {
		w.equalSince = time.Now()
	}
	if declared != t.config && w.checkedAt.Sub(w.equalSince) > shortWhile && time.Since(t.changedAt) > shortWhile {
		w.violation("block not applied", "topic %s has %v, not %v", t.name, t.config, declared)
	}
}

// checkNewRecords accepts the dead letters and ticks that the cluster has appended. A letter tells the model that a job has died.
func (w *world) checkNewRecords(t *topic, s *seenTopic) {
	name, isLetters := strings.CutSuffix(t.name, ".dead")
	batch := t.next()
	for isLetters && w.topics[name] != nil && s.records[t.next()] != nil {
		got := s.records[t.next()]
		r := &item{batch: batch, appendedAt: w.checkedAt, isFromCluster: true}
		headers := map[string]string{}
		for _, h := range got.Headers {
			headers[h.Key] = string(h.Value)
			r.maxSize += int64(len(h.Key) + len(h.Value) + 8)
		}
		q := w.topics[name].queues[headers["logd-dead-queue"]]
		offset, err := strconv.ParseUint(headers["logd-dead-offset"], 10, 64)
		if err != nil || q == nil || q.jobs[offset] == nil {
			w.violation("letter without a job", "%s: %v", t.name, headers)
		}
		j := q.jobs[offset]
		if j.isDead() || !j.isGivenUp && j.deliveries < int(q.config.MaxAttempts) {
			w.violation("died without a cause", "%s", describeJob(w.topics[name], q, j))
		}
		j.diedAt = w.checkedAt
		j.note("its letter has offset %d", got.Offset)
		r.key, r.value = j.record.key, j.record.value
		r.nulls = j.record.nulls
		r.copyOf = j.record
		r.letter = &letter{queue: q.name, original: j.record}
		j.letter = r.letter
		t.append(r)
	}
	w.checkRenewedTombstones(t, s)
	w.checkTicks(t, s)
	if s.Next != t.next() || s.Next-s.Undecided != t.stable() {
		w.violation("wrong end", "topic %s ends at %d with %d undecided, not at %d with %d", t.name, s.Next, s.Undecided, t.next(), t.next()-t.stable())
	}
}

func isCompaction(c cause) bool { return c == replaced || c == keyDeleted || c == tombstoneAge }

func (w *world) checkRecords(t *topic, s *seenTopic) {
	for _, r := range t.records {
		describe := func() string { return describeRecord(t, r) }
		got := s.records[r.offset]
		switch {
		case r.offset >= t.stable():
			if got != nil || s.Lowest > t.stable() {
				w.violation("open record passed", "%s", describe())
			}
		case got != nil && !r.isReadable():
			w.violation("exists again", "%s", describe())
		case got != nil:
			w.checkContent(t, r, got)
			w.checkKept(t, &r.fate, w.mustDelete(t, r), describe)
			w.countSpared(t, r)
			w.countIf("spared held record", t.isHeld(r) && t.config.RetainSize > 0 && t.minBytes(r) > t.config.RetainSize)
			w.countIf("spared last record", t.keepsLast(r) && r.isPacked && time.Since(r.appendedAt) > 3*tombstoneAgeOf(t.config))
			r.seenAt = time.Now()
		case r.isReadable():
			if r.offset >= s.Lowest { // retention leaves no holes
				r.allowed = filter(r.allowed, isCompaction)
			}
			w.checkGone(&r.fate, describe)
			w.countGone(t, r)
			w.countIf("gone as a late tombstone", !r.changedAt.IsZero() && slices.Equal(r.allowed, []cause{tombstoneAge}))
			r.goneAt = time.Now()
		}
	}
	t.lowest = s.Lowest
}

func (w *world) checkContent(t *topic, r *item, got *logv1.Record) {
	value := r.value
	if r.isErased {
		value = nil
	}
	if client.IsErased(got) != r.isErased {
		w.violation("wrong erasure", "erased is %t for %s", client.IsErased(got), describeRecord(t, r))
	}
	if !bytes.Equal(got.Value, value) || string(got.Key) != r.key || got.Tombstone != r.isTombstone {
		w.violation("wrong content", "key %q, %d bytes and tombstone %t for %s", got.Key, len(got.Value), got.Tombstone, describeRecord(t, r))
	}
	if !r.isErased && !r.isTombstone && nullsOf(got) != r.nulls {
		w.violation("wrong content", "%+v in place of %+v for %s", nullsOf(got), r.nulls, describeRecord(t, r))
	}
}

// checkKept judges a record or a job that is still there.
func (w *world) checkKept(t *topic, f *fate, due deadlines, describe func() string) {
	if f.ordered != "" {
		w.violation("not deleted", "%s has left %s", f.ordered, describe())
	}
	f.allowed = nil
	maps.DeleteFunc(f.dueSince, func(c cause, _ time.Time) bool { return due[c] == 0 })
	for c, limit := range due {
		if f.dueSince == nil {
			f.dueSince = map[cause]time.Time{}
		}
		if f.dueSince[c].IsZero() {
			f.dueSince[c] = time.Now()
			f.note("must go within %v: %s", limit, c)
		}
		if min(time.Since(f.dueSince[c]), time.Since(w.calmSince), time.Since(t.changedAt)) > limit {
			w.violation("not deleted", "%s has left %s", c, describe())
		}
	}
}

// checkGone judges a record or a job that has gone since the last check.
func (w *world) checkGone(f *fate, describe func() string) {
	if f.ordered != "" {
		f.allowed = []cause{f.ordered}
	}
	if len(f.allowed) == 0 {
		w.violation("deleted without a cause", "%s", describe())
	}
	if len(f.allowed) == 1 { // with several causes, none is proven to work
		w.countDeletion(f.allowed[0])
	}
	f.note("gone: %q", f.allowed)
}

func (w *world) checkKey(t *topic, s *seenTopic) {
	if t.config.Keys == record.NoKeys {
		return
	}
	want := t.history(s.key)
	isRight := s.newest == nil
	if len(want) > 0 && !t.records[want[len(want)-1]].isErased { // an erased value makes its key absent
		isRight = s.newest != nil && s.newest.Offset == want[len(want)-1]
	}
	if !isRight || t.config.Keys == record.KeysHistory && !s.skipsHistory && !slices.Equal(s.history, want) {
		w.violation("wrong key", "%s of %s should have the offsets %v; found %t, newest %d, history %v",
			s.key, t.name, want, s.newest != nil, s.newest.GetOffset(), s.history)
	}
	if s.newest != nil {
		w.checkContent(t, t.records[s.newest.Offset], s.newest)
	}
}

func (w *world) checkCursors(t *topic, s *seenTopic) {
	if len(s.cursors) > len(t.cursors) {
		w.violation("exists again", "a cursor of %s: %v", t.name, s.cursors)
	}
	for name, c := range t.cursors {
		next, exists := s.cursors[name]
		if !exists {
			w.checkExpired(t, name)
			continue
		}
		w.checkUnexpired(t, name)
		if t.firstFrom(next) != t.firstFrom(c.next) {
			w.violation("changed without a cause", "cursor %s/%s is at %d, not %d", t.name, name, next, c.next)
		}
	}
}

// firstFrom returns the first readable record from an offset on, or nil.
func (t *topic) firstFrom(offset uint64) *item {
	for _, r := range t.readable() {
		if offset <= r.offset && r.offset < t.stable() {
			return r
		}
	}
	return nil
}

func (w *world) checkQueues(t *topic, s *seenTopic) {
	if len(s.queues) > len(t.queues) {
		w.violation("exists again", "a queue of %s", t.name)
	}
	for _, q := range sorted(t.queues) {
		got, exists := s.queues[q.name]
		if !exists {
			w.violation("deleted without a cause", "queue %s/%s", t.name, q.name)
		}
		if withDefaults(got.config()) != withDefaults(q.config) {
			w.violation("changed without a cause", "queue %s/%s has %+v, not %+v", t.name, q.name, got.config(), q.config)
		}
		t.dropForeign(q, got.jobs)
		t.dropPlaceholders(q, got.jobs)
		for offset, j := range got.jobs {
			if q.jobs[offset] == nil {
				w.violation("exists again", "queue %s has a job in state %v for %s", q.name, j.State, describeRecord(t, t.records[offset]))
			}
		}
		for _, j := range sorted(q.jobs) {
			switch offset := j.record.offset; {
			case offset < t.stable():
				w.checkJob(t, q, j, got.jobs[offset])
			case got.jobs[offset] != nil:
				w.violation("open record passed", "%s", describeJob(t, q, j))
			case j.ordered != "": // it must not come back when the transaction ends
				delete(q.jobs, offset)
			}
		}
	}
}

func (w *world) checkJob(t *topic, q *queue, j *job, got *logv1.Job) {
	r := j.record
	describe := func() string { return describeJob(t, q, j) }
	switch {
	case r.isReadable() || j.ordered != "":
	case r.offset >= t.lowest:
		j.order(jobKeyDeleted)
	case r.deletedBy != nil:
		j.allow(pinKeyDeleted)
	}
	if got == nil {
		w.checkGone(&j.fate, describe)
		r.note("its job in queue %s is gone: %q", q.name, j.allowed)
		delete(q.jobs, r.offset)
		return
	}
	if got.State != j.state {
		j.state = got.State
		j.note("queue %s lists it as %v", q.name, got.State)
	}
	j.isTracked = j.isTracked || got.State == logv1.JobState_JOB_STATE_BLOCKED
	if isDead := got.State == logv1.JobState_JOB_STATE_DEAD; isDead != j.isDead() || j.isGivenUp && !isDead {
		w.violation("state and letter differ", "%s", describe())
	}
	w.checkWaiting(t, q, j, got)
	w.checkContent(t, r, got.Record)
	w.checkKept(t, &j.fate, w.mustForget(t, q, j), describe)
}

func describeRecord(t *topic, r *item) string {
	return fmt.Sprintf("record %d of topic %s (%v)\n  %s", r.offset, t.name, t.config, strings.Join(r.history, "\n  "))
}

func describeJob(t *topic, q *queue, j *job) string {
	return fmt.Sprintf("job %d of queue %s %+v\n  %s\nof %s", j.record.offset, q.name, q.config, strings.Join(j.history, "\n  "), describeRecord(t, j.record))
}
