package deletions

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/topicrestore"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the rules of "Restoring one topic" in docs/reference/operations.md: "The topic returns with its settings,
// partitions, offsets, cursors, groups, queues and dead letters." The model changes no other topic, so neither may the cluster.

// restore has the arguments of logd topic restore.
type restore struct {
	*savedTopic
	as            string // "": the topic's own name
	replaces      bool
	listsErasures bool // false: -no-erasures
	retainAge     *time.Duration
	began         time.Time
	jumpTo        record.Offset
}

func (r *restore) target() string { return cmp.Or(r.as, r.name) }

// restoreSome restores the topic, or else another one. Without any backup, it makes one.
func (w *world) restoreSome(t *topic) {
	if len(w.backups) == 0 {
		w.backUp(t)
		return
	}
	r := restore{savedTopic: cmp.Or(w.backups[t.base()], pick(w, sorted(w.backups)...)), replaces: !w.oneIn(6), listsErasures: !w.oneIn(3)}
	if r.name == record.DefaultTopic || w.oneIn(4) {
		r.as = "beside"
	}
	if w.oneIn(4) {
		r.retainAge = new(time.Hour)
	}
	w.restore(r)
}

// restore runs the command's own code, with its private node on the cluster's network.
func (w *world) restore(r restore) {
	if slices.ContainsFunc(w.voters, func(v *voter) bool { return v.file.Topics.Max != config.DefaultNode().Topics.Max }) {
		return // a quota would leave the restore unfinished
	}
	for _, t := range w.partitionsOf(r.target()) {
		w.end(t, true) // the restore would wait for it
	}
	r.began = time.Now()
	r.jumpTo = w.jumpTarget(r.savedTopic)
	dir := w.t.TempDir()
	defer func() { require.NoError(w.t, os.RemoveAll(dir)) }()
	source, err := export.NewReader(bytes.NewReader(r.file))
	require.NoError(w.t, err)
	o := topicrestore.Options{
		Topic: r.name, As: r.as, Source: topicrestore.Source{Backup: source}, WorkDir: filepath.Join(dir, "work"), Replace: r.replaces, RetainAge: r.retainAge,
		Approve: func(*topicrestore.Plan) error { return nil }, Listen: w.cluster.network.listen, JumpTo: r.jumpTo,
	}
	details := fmt.Sprintf("%s of %s as %s, replace %t, age %v", r.name, r.madeAt.UTC().Format(timeFormat), r.target(), r.replaces, *cmp.Or(r.retainAge, new(time.Duration)))
	if r.listsErasures {
		list := filepath.Join(dir, "erased.jsonl")
		require.NoError(w.t, os.WriteFile(list, []byte(r.erasureList()), 0o600))
		o.Erasures, err = topicrestore.ReadErasures(list, r.name)
		require.NoError(w.t, err)
		details += fmt.Sprintf(", erasures %q", r.erasureList())
	}
	w.call("restore", details, func(ctx context.Context, _ *client.Client) error {
		_, err := topicrestore.Run(ctx, cli.Env{}, w.cluster.connect(), o)
		return w.expectRefusal(&r, err)
	}, func() { w.noteRestore(&r) })
}

func (s *savedTopic) isErased(r *item) bool { return s.erasedRecords[r.identity()] }

// erasureList returns the file for -erasures. It names each erased dead letter too.
func (s *savedTopic) erasureList() string {
	var list strings.Builder
	for _, key := range s.erasedKeys {
		fmt.Fprintf(&list, `{"key":%q}`+"\n", key)
	}
	for _, t := range s.partitions {
		for _, r := range filter(t.records, s.isErased) {
			fmt.Fprintf(&list, `{"topic":%q,"partition":%d,"offsets":%d}`+"\n", t.base(), t.number(), r.offset)
		}
	}
	return list.String()
}

// expectRefusal turns an error into a refusal if the manual lists it, and its condition may hold.
func (w *world) expectRefusal(r *restore, err error) error {
	if err == nil {
		return nil
	}
	present := w.withLetters(r.target())
	for _, refusal := range []struct {
		name, text string
		mayApply   bool
	}{
		{"records", "exists, and has had records", !r.replaces && slices.ContainsFunc(present, (*topic).hasHadRecords)},
		{"a protection", "cannot be replaced", slices.ContainsFunc(present, w.mayResistRestore)},
		{"a block", "would replace -retain-age", r.retainAge != nil && slices.ContainsFunc(present, w.mayBeDeclared)},
		{"an erasure", "-no-erasures is refused", !r.listsErasures && !w.erasedAt[r.name].Before(r.madeAt)},
		{"the cluster's size", "retention could delete their records", r.sharesClusterSize() && w.anyAccepts(w.voters, func(f *config.Node) bool { return f.Retain.Size > 0 })},
	} {
		if refusal.mayApply && strings.Contains(err.Error(), refusal.text) {
			w.counts["refusal of restore for "+refusal.name]++
			return fmt.Errorf("%w: %w", errExpected, err)
		}
	}
	w.violation("call failed", "restore of %s: %v", r.name, err)
	return err
}

func (t *topic) hasHadRecords() bool { return t.next() > 0 }

// mayResistRestore reports whether a topic is "protected or append-only". A block may have made it so since the last check.
func (w *world) mayResistRestore(t *topic) bool {
	return w.isProtected(t) || t.config.AppendOnly || w.isAgreed(func(file *config.Node) bool { return withBlock(t.config, file, t.name).AppendOnly })
}

func (w *world) mayBeDeclared(t *topic) bool {
	return w.anyAccepts(w.voters, func(file *config.Node) bool {
		_, isDeclared := blockOf(file, t.name)
		return isDeclared
	})
}

func (r *restore) sharesClusterSize() bool {
	return r.retainAge == nil && slices.ContainsFunc(r.partitions, func(t *topic) bool { return t.name == r.name && !isExempt(t.config) })
}

// checkSparesNeighbours follows: it refuses "a topic without its own retention, if it would take other topics beyond the
// cluster's retain.size". Once the topic is back, that size would be a cause for their deletions.
func (w *world) checkSparesNeighbours(r *restore) {
	size := int64(w.voters[0].file.Retain.Size)
	if size == 0 || !r.sharesClusterSize() || !w.isSettled() {
		return
	}
	others := filter(sorted(w.topics), func(t *topic) bool { return sourceOf(t.name) != r.target() })
	if used, added := minSharedBytes(others), minSharedBytes(r.partitions); used > 0 && used+added > size {
		w.violation("not refused", "the restore of %s adds %d bytes to the %d of other topics, and the cluster's size is %d", r.name, added, used, size)
	}
}

// minSharedBytes returns a lower bound of what topics count towards the cluster's size. It leaves out the records that may have
// gone since the last check, and the values that compress: short ones, which are text, and copies.
func minSharedBytes(topics []*topic) (sum int64) {
	const shortValue = 100
	for _, t := range filter(topics, func(t *topic) bool { return !isExempt(t.config) }) {
		for _, r := range t.readable() {
			if len(r.allowed) == 0 && !r.isErased && r.copyOf == nil && len(r.value) > shortValue {
				sum += int64(minStoredBytes(r.value))
			}
		}
	}
	return sum
}

// noteRestore replaces the present topic and its dead letters by the saved ones.
func (w *world) noteRestore(r *restore) {
	if r.erasureList() == "" { // an erasure makes the topic smaller
		w.checkSparesNeighbours(r)
	} else {
		w.counts["erasure in a restore"]++
		w.erasedAt[r.target()] = time.Now()
	}
	replaced := maps.Clone(w.topics)
	present := w.withLetters(r.target())
	mayStay := slices.ContainsFunc(present, w.mayResistRestore)
	for _, t := range present {
		if t.hasHadRecords() {
			w.checkRemovable(t)
		}
		if t.hasHadRecords() && !r.replaces {
			w.violation("not refused", "a restore without -replace has deleted topic %s", t.name)
		}
		delete(w.topics, t.name)
	}
	w.restoredAt = time.Now()
	seen := w.observe()
	for _, t := range cloneTopics(r.partitions) {
		t.name = r.target() + strings.TrimPrefix(t.name, r.name)
		if seen[t.name] == nil {
			w.violation("deleted without a cause", "the restore of %s has left out %s", r.name, t.name)
		}
		w.noteStoppedCursors(t, replaced[t.name], seen[t.name])
		t.id = seen[t.name].Id
		t.noteReturn(r)
		t.noteFirstTrusted(seen[t.name])
		if r.target() != r.name {
			t.noteRenaming()
		}
		from := t.next()
		t.noteNewOffsets(r, seen[t.name])
		w.checkGap(t, seen[t.name], from, r.ends[t.name])
		w.topics[t.name] = t
	}
	// An unwritten topic that cannot be deleted stays if the backup has nothing to fill it with. So do its queues' dead letters.
	for _, t := range present {
		if s := seen[t.name]; mayStay && !t.hasHadRecords() && w.topics[t.name] == nil && s != nil && s.Id == t.id {
			w.topics[t.name] = t
		}
	}
	// No erased record may return. So the model erases also after -no-erasures, which the command had to refuse.
	first := w.topics[r.target()]
	for _, key := range r.erasedKeys {
		w.noteErasure(first, func(x *item) bool { return x.key == key })
	}
	doubtful := w.doubtfulLetters(r, seen)
	w.noteErasure(first, func(x *item) bool { return r.isErased(x) || doubtful[x.original()] })
	for _, t := range w.withLetters(r.target()) {
		t.forcedTo = 0 // the cluster gets the placeholders of erasures, but not their requests for a compaction
		if r.erasureList() == "" {
			continue
		}
		for _, x := range t.readable() { // the erasures compact by the backup's settings, before any block applies
			x.allow(t.mayCompact(x, view{TopicConfig: t.config})...)
		}
	}
}

// doubtfulLetters follows: "If the backup lacks the record, that includes the letters with its offset that may stem from an
// earlier topic". It returns the originals of those that the restore has erased.
func (w *world) doubtfulLetters(r *restore, seen map[string]*seenTopic) map[*item]bool {
	originals := map[*item]bool{}
	for _, t := range w.withLetters(r.target()) {
		letters := w.topics[t.name+record.DeadSuffix]
		if letters == nil {
			continue
		}
		for _, x := range letters.readable() {
			if x.letter == nil || x.isErased || x.letter.original.offset >= t.next() {
				continue
			}
			named := t.records[x.letter.original.offset]
			isIntact := named.isReadable() && !named.isErased && !named.isTombstone
			goesEarlier := named.letter != nil // with its own record, before the line for it
			got := seen[letters.name].records[x.offset]
			if r.isErased(named) && (!isIntact || goesEarlier) && client.IsErased(got) {
				originals[x.original()] = true
			}
		}
	}
	return originals
}

// noteReturn changes a saved partition by "What a backup keeps" in docs/reference/operations.md.
func (t *topic) noteReturn(r *restore) {
	if r.retainAge != nil && t.base() == r.target() {
		t.configure(changed(t.config, change{"RetainAge": *r.retainAge}))
	}
	t.changedAt = time.Now()
	t.start = reportedStart{}
	t.requests = nil // the tests of topicrestore have the request ids that hold
	for _, x := range t.records {
		x.restoredAt = time.Now()
		x.isPacked = false
		x.note("restored as %s", t.name)
	}
	for _, q := range t.queues {
		for _, j := range q.jobs {
			j.note("restored")
		}
	}
}

// noteStoppedCursors follows: "If a topic with keys has lost records, its cursors then get TOMBSTONES_MISSED until you rewind them."
// That includes those of the replaced partition, which may be nil.
func (m *model) noteStoppedCursors(t, replaced *topic, s *seenTopic) {
	for _, c := range t.cursors { // a backup keeps no stop
		c.mayBeStopped = t.config.Keys != record.NoKeys
		c.isStopped = false
	}
	if t.config.Keys == record.NoKeys || replaced == nil {
		return
	}
	for name := range replaced.cursors {
		if _, exists := s.cursors[name]; exists && t.cursors[name] == nil {
			t.cursors[name] = &cursor{keys: map[string]*item{}, mayBeStopped: true}
		}
	}
	hasLostRecords := replaced.id == t.id && len(filter(replaced.readable(), func(r *item) bool { return r.offset >= t.next() })) > 0
	for _, c := range t.cursors {
		c.isStopped = hasLostRecords && !c.isMovedByGroup && !strings.HasSuffix(t.name, record.DeadSuffix)
	}
}

// noteFirstTrusted lets append_only_from rise over records that had expired before the backup, since it then vouches for the same ones.
func (t *topic) noteFirstTrusted(s *seenTopic) {
	if t.config.AppendOnly && s.AppendOnlyFrom <= min(s.Lowest, t.next()) {
		t.appendOnlyFrom = max(t.appendOnlyFrom, s.AppendOnlyFrom)
	}
}

// dropPlaceholders ignores the jobs that compaction had ended when the backup began, but whose rows the queue still had. The backup
// has placeholders for them, which no worker gets.
func (t *topic) dropPlaceholders(q *queue, listed map[uint64]*logv1.Job) {
	maps.DeleteFunc(listed, func(offset uint64, j *logv1.Job) bool {
		r := t.records[offset]
		return q.jobs[offset] == nil && client.IsErased(j.Record) && r.deletedBy != nil && !r.restoredAt.IsZero()
	})
}

// noteRenaming follows: "With -as, queues lose their schedules."
func (t *topic) noteRenaming() {
	for _, q := range t.queues {
		q.config = changed(q.config, change{"Cron": "", "CronZone": "", "SkipOverlap": false})
	}
}

// noteNewOffsets accepts what follows the backup's end: gaps, which checkGap judges, and one tombstone of each listed key.
func (t *topic) noteNewOffsets(r *restore, s *seenTopic) {
	listed := slices.Clone(r.erasedKeys)
	hasJumped := len(listed) > 0 && r.target() == r.name && t.config.Keys != record.NoKeys // before its tombstones
	for t.next() < s.Next {
		got := s.records[t.next()]
		mayBeTombstone := len(listed) > 0 && t.isCompacted() && (!hasJumped || t.next() >= uint64(r.jumpTo))
		// The jump of the promotion may follow at once, in a partition that had none of the keys.
		existing := slices.IndexFunc(listed, func(key string) bool { return len(t.history(key)) > 0 })
		if got == nil && mayBeTombstone && (existing >= 0 || r.jumpTo == 0) { // a tombstone of a short age can go before the restore returns
			got = &logv1.Record{Key: []byte(listed[max(existing, 0)]), Tombstone: true, AppendTime: r.began.UnixNano()}
		}
		if got == nil && r.jumpTo != 0 {
			t.appendToGap()
			continue
		}
		i := slices.Index(listed, string(got.GetKey()))
		if i < 0 || !got.GetTombstone() {
			return // checkNewRecords judges it
		}
		listed = slices.Delete(listed, i, i+1)
		t.append(&item{batch: t.next(), key: string(got.Key), isTombstone: true, appendedAt: time.Unix(0, got.AppendTime)})
	}
}

// undoneDeletion restores a topic with jobs in each state, from a backup that still has erased records.
func undoneDeletion(w *world, t *topic, detour func() bool) {
	onLetters((*world).deleteTopic)(w, t) // those of an earlier topic
	w.setTopic(t, change{"RetainAge": time.Hour, "Keys": pick(w, record.NoKeys, record.KeysHistory)})
	q := w.newQueue(t, nil, 6)
	w.produceSome(t, 24*time.Hour)
	w.work(t, q, giveUp, giveUp, giveUp, ack, abandon)
	w.rewindCursor(t, "one", 2)
	w.commit(t, "two", 1)
	w.backUp(t)
	saved := w.backups[t.name]
	require.NotNil(w.t, saved)
	w.eraseKey(t, keys[0])
	w.eraseRecord(t, t.records[1])
	w.produceSome(t, 0)
	w.restore(restore{savedTopic: saved, listsErasures: true})
	if !detour() {
		w.deleteTopic(t)
	}
	w.restore(restore{savedTopic: saved, replaces: true})
	w.restore(restore{savedTopic: saved, replaces: true, listsErasures: true})
	t = w.topics[t.name]
	w.checkEachKey()
	w.work(t, t.queues[q.name], ack, giveUp)
	w.redrive(t, t.queues[q.name])
	w.readCursor(t, "one")
}

// undoneValues replaces a topic with keys whose cursors, an old and a young one, may have read later values.
func undoneValues(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"Keys": record.KeysHistory})
	w.produceSome(t, 0)
	w.rewindCursor(t, "one", 0)
	w.backUp(t)
	w.produceSome(t, 0)
	w.rewindCursor(t, "two", t.next())
	w.restore(restore{savedTopic: w.backups[t.name], replaces: true, listsErasures: true})
	t = w.topics[t.name]
	for _, name := range []string{"one", "two"} {
		require.Contains(w.t, t.cursors, name)
		w.readCursor(t, name)
		w.rewindCursor(t, name, t.lowest)
		w.readCursor(t, name)
	}
}

// crowdedRestore restores a topic beside a neighbour, with which it would exceed the cluster's size.
func crowdedRestore(w *world, t *topic, _ func() bool) {
	w.shareSmallCluster()
	fill := func(t *topic) {
		for range 3 {
			w.produce(t, smallCluster/5, 0, "")
		}
	}
	fill(t)
	w.backUp(t)
	saved := w.backups[t.name]
	require.NotNil(w.t, saved)
	w.deleteTopic(t)
	w.createTopic("neighbour", nil)
	require.Contains(w.t, w.topics, "neighbour")
	fill(w.topics["neighbour"])
	w.sleep(reportDelay + time.Second)
	w.restore(restore{savedTopic: saved, replaces: true, listsErasures: true})
	w.restore(restore{savedTopic: saved, replaces: true, listsErasures: true, retainAge: new(time.Hour)})
	w.sleep(25 * time.Second)
	w.deleteTopic(w.topics["neighbour"])
}
