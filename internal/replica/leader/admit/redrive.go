package admit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// A client redrives a job that its queue has forgotten by appending the job's dead letter to the topic again. That copy
// becomes the newest record of its key. If the key was deleted or written since the job's record, the copy would bring
// back old data. So the leader leaves such a dead letter out.
//
// Sometimes the leader cannot tell, since retention has deleted the job's record and perhaps a tombstone after it. That
// is normal in a topic of unique jobs, where every finished job leaves a tombstone. Leaving those dead letters out would
// drop good jobs, and appending them could revive a key. So the leader refuses them, and the user decides.

// The reasons not to append a dead letter. Users read them in errors and in the log.
const (
	keyDeleted  = "its key was deleted"
	keyReplaced = "its key has a newer value"
	keyErased   = "its record was erased"
	keyInDoubt  = "its key may have been deleted, and the records that would tell are gone"
)

const (
	// inPlaceTimeout bounds the work of redriveInPlace. The client waits meanwhile.
	inPlaceTimeout = 2 * time.Second
	// laterRecordsPage is how many records of a key one read returns. Usually the first decides.
	laterRecordsPage = 16
)

// leftOutLines limits the log lines of leaveOut, since one redrive can leave out thousands of dead letters.
var leftOutLines = loglimit.Rule{Period: time.Minute, Burst: 20}

// deadLetter is what the leader knows of a dead letter that a client is sending back, and of its job's record.
type deadLetter struct {
	key    []byte
	topic  catalog.Topic     // the partition of its job; it shows pinned records if the queue lists the job
	listed *machine.Consumer // the queue, if it still lists the job as dead

	offset   record.Offset   // of the job's record
	isOwn    bool            // the topic has or had that record. The dead letter may be from an earlier topic of the same name
	isStored bool            // the topic still has it
	position record.Position // of the stored record, for comparisons with other partitions; 0: unknown
}

// guardRedrive decides about a group that has the `done` token of a redrive cursor. It returns nil if the group stays as
// it is, and otherwise the error for Batch.Refuse, which may be a substitute.
func (g *guardedGroup) guardRedrive() error {
	l, err := g.findDeadLetter()
	if l == nil || err != nil {
		return lookupFailure(g.parts[0].Topic, err)
	}
	// This lookup comes first, since the watch begins where it ends. So the watch covers any write that the reads in
	// objection miss.
	versions, seen, err := g.s.cfg.Catalog.Keys.VersionsOfKey(l.topic.Name, l.key, 0)
	var why string
	if err == nil {
		why, err = l.objection(g.s.cfg.Catalog, versions)
	}
	switch {
	case err != nil:
		return lookupFailure(l.topic.Name, err)
	case why == "", why == keyInDoubt && acceptsDoubt(&g.parts[0]):
		g.watch(l.topic.Name, l.key, seen)
		// A dead job does not keep its key in a unique queue, so a producer's new job may precede the dead letter in its entry.
		g.watched.MayBeFree = slices.ContainsFunc(g.s.cfg.Catalog.Consumers.QueuesOf(l.topic.Name), func(q *machine.Consumer) bool { return q.Unique })
		return nil
	case l.listed != nil && l.isStored:
		return g.redriveInPlace(l, why)
	case why == keyInDoubt:
		return &record.InvalidError{
			Field: record.HeaderDeadInDoubt,
			Why:   keyInDoubt + "; run logd queue redrive with -in-doubt send to append such letters, or with -in-doubt skip to pass them",
		}
	}
	return g.s.leaveOut(g.parts[0].Done, why)
}

// acceptsDoubt reports whether a part's only record is to be appended even if its key may have been deleted.
func acceptsDoubt(p *record.Part) bool {
	rec, _, _ := record.Cut(p.Records)
	return record.Header(rec, record.HeaderDeadInDoubt) != nil
}

// lookupFailure returns a retryable refusal for a failed read, or nil without an error.
func lookupFailure(topic string, err error) error {
	if err == nil || pack.InBucket(err) != nil {
		return err
	}
	return &batcher.LookupError{Topic: topic, Cause: err}
}

// findDeadLetter returns the dead letter that the group sends back to a topic with keys. It returns nil for any other
// group, and for one that the state machine refuses anyway.
func (g *guardedGroup) findDeadLetter() (*deadLetter, error) {
	p := &g.parts[0]
	done := p.Done
	t, _ := g.s.cfg.Catalog.Find(strings.TrimSuffix(done.Topic, record.DeadSuffix))
	// Only a token for a single dead letter is guarded. If a token for several were refused, the client would skip them all.
	isOneRecord := len(g.parts) == 1 && p.Count == 1 && done.Span <= 1
	isValue := len(p.FirstKey()) > 0 && !p.NeedsKeys()
	if !t.HasKeys() || !isOneRecord || !isValue || record.BaseTopic(p.Topic) != record.BaseTopic(t.Name) {
		return nil, nil
	}
	cursor, _ := g.s.cfg.Catalog.Consumers.Find(done.Consumer)
	if cursor.Consumer.Judge(done, cursor.Topic.Next) != machine.Accepted {
		return nil, nil
	}
	l := &deadLetter{key: p.FirstKey(), topic: t}
	letter, err := readRecord(g.s.cfg.Catalog, cursor.Topic, done.Offset-1)
	if err != nil || letter.data == nil { // without the dead letter, any record of the key may be later than its job
		return l, err
	}
	if !bytes.Equal(record.KeyField(letter.data), l.key) {
		return nil, nil // the client has changed the key, so this is a new record
	}
	offset, err := strconv.ParseUint(string(record.Header(letter.data, record.HeaderDeadOffset)), 10, 64)
	l.offset = record.Offset(offset)
	l.isOwn = err == nil && l.offset < t.Next
	for _, queue := range g.s.cfg.Catalog.Consumers.QueuesOf(t.Name) {
		if queue.Jobs == nil || record.RedriveCursor(queue.Name) != done.Name {
			continue
		}
		if queue.Jobs.IsSettled(done.Offset - 1) {
			return nil, nil
		}
		if j := queue.Jobs.Get(l.offset); j.State == jobs.Dead && j.Link == done.Offset-1 {
			l.listed = queue
			l.topic = t.WithPins()
		}
	}
	return l, nil
}

// objection returns why the dead letter must not be appended, or "".
func (l *deadLetter) objection(topics *catalog.Catalog, versions []catalog.KeyVersion) (string, error) {
	if why, err := l.checkRecord(topics); why != "" || err != nil {
		return why, err
	}
	var from record.Offset // the partition's records from here on are later than the job
	if l.isOwn {
		from = l.offset + 1
	}
	if why, err := l.checkLaterRecords(topics, from); why != "" || err != nil {
		return why, err
	}
	for _, v := range versions {
		switch {
		case v.Topic == l.topic.Name || v.Position < l.position:
		case v.IsTombstone:
			return keyDeleted, nil
		default:
			return keyReplaced, nil
		}
	}
	// Compaction removes a record before the tombstone that deletes it, and retention does too. So if the record is still
	// stored after the search, the search has missed no tombstone.
	if why, err := l.checkRecord(topics); why != "" || err != nil {
		return why, err
	}
	// A restored backup or a mirror never got the tombstones that had expired. The topic's horizon still shows that there
	// were some.
	keys := topics.KeysOf(l.topic.ID)
	mayLackTombstone := !l.isStored && cmp.Or(keys.TombstoneEnd, keys.Horizon) > from
	if mayLackTombstone || topics.Keys.MayLackTombstone(&l.topic, l.position) {
		return keyInDoubt, nil
	}
	return "", nil
}

// checkRecord looks for the job's record, and updates isOwn, isStored and position. It returns an objection, or "".
func (l *deadLetter) checkRecord(topics *catalog.Catalog) (string, error) {
	l.isStored = false
	l.position = 0
	if !l.isOwn {
		return "", nil
	}
	now, err := topics.FindID(l.topic.ID) // its floor may have risen
	if err != nil {
		return "", err
	}
	if l.listed != nil {
		now = now.WithPins()
	}
	rec, err := readRecord(topics, now, l.offset)
	switch {
	case err != nil:
		return "", err
	case rec.isHole:
		return keyDeleted, nil // a topic with queues keeps its history, so only a deletion makes holes
	case rec.data == nil:
	case record.IsPlaceholder(rec.data):
		return keyErased, nil
	case !bytes.Equal(record.KeyField(rec.data), l.key) || record.IsTombstone(rec.data):
		l.isOwn = false
	default:
		l.isStored = true
		l.position = comparablePosition(&now, l.offset, rec.position)
	}
	return "", nil
}

// checkLaterRecords reads the key's records in the job's partition from an offset on, and returns an objection, or "". A copy
// that an earlier redrive has appended does not count as a newer value. Otherwise only one of a topic's queues could
// redrive a record.
func (l *deadLetter) checkLaterRecords(topics *catalog.Catalog, from record.Offset) (string, error) {
	q := catalog.KeyQuery{Key: l.key, WithDeleted: true, From: from, MaxRecords: laterRecordsPage, MaxBytes: 1 << 20, Patience: pack.NoWait}
	for {
		page, err := topics.Keys.ReadKey(l.topic.ID, q)
		if err != nil {
			return "", err
		}
		for _, b := range page.Records {
			switch rec, _, _ := record.Cut(b.Records); {
			case record.IsTombstone(rec):
				return keyDeleted, nil
			case record.Header(rec, record.HeaderOnlyQueue) == nil:
				return keyReplaced, nil
			}
		}
		if !page.More {
			return "", nil
		}
		q.From = page.Next
	}
}

// redriveInPlace returns the substitute that runs a job again at its own offset, which changes no key. The queue must
// still list the job as dead. The client may lack the permission for such a redrive, but its append would have made the
// job run too.
func (g *guardedGroup) redriveInPlace(l *deadLetter, why string) error {
	done := *g.parts[0].Done
	return g.substitute(func() ([]batcher.PartResult, record.Position, error) {
		ctx, cancel := context.WithTimeout(context.Background(), inPlaceTimeout)
		defer cancel()
		count, err := g.s.cfg.Consumers.Redrive(ctx, l.listed.Consumer, []record.Offset{l.offset})
		if err != nil {
			return nil, 0, &batcher.LookupError{Topic: l.topic.Name, Cause: err}
		}
		if count == 0 { // another call was faster, or the queue has just forgotten the job
			return nil, 0, g.s.leaveOut(&done, why)
		}
		// The cursor moves last, or a failure would leave the job dead behind it.
		res, err := g.s.commitDone(done, l.topic.Name)
		return []batcher.PartResult{{Offset: l.offset}}, res.Position, err
	})
}

// leaveOut returns the refusal of a dead letter. After ALREADY_DONE, every client goes on with the next one.
// It also logs the refusal, since a client need not tell its user.
func (s *Submitter) leaveOut(done *record.Mark, why string) error {
	if dropped, ok := s.leftOutLines.Allow(leftOutLines, struct{}{}); ok {
		pairs := []any{"topic", done.Topic, "offset", done.Offset - 1, "cursor", done.Name, "why", why}
		s.cfg.Logger.Warn("a redrive does not send a dead letter back", loglimit.WithDropped(pairs, dropped)...)
	}
	return apierr.AlreadyDone{Topic: done.Topic, Name: done.Name, Why: why}
}

// foundRecord is what a topic has at an offset. It is zero if retention or a trim has deleted the record.
type foundRecord struct {
	data     []byte
	position record.Position
	isHole   bool
}

// readRecord returns what t has at an offset. It does not wait for the bucket, and returns a *pack.BucketError instead.
func readRecord(topics *catalog.Catalog, t catalog.Topic, offset record.Offset) (foundRecord, error) {
	batches, err := topics.Records.Read(t.NoWait(), offset, 1, func(n int) []byte { return make([]byte, n) })
	if _, isGone := errors.AsType[*commitlog.OutOfRangeError](err); isGone {
		return foundRecord{}, nil
	}
	if err != nil || len(batches) == 0 {
		return foundRecord{}, cmp.Or(err, catalog.ErrRestoring)
	}
	b := &batches[0]
	switch {
	case b.IsHole():
		return foundRecord{isHole: true}, nil
	case b.PositionOf(offset) < t.Floor: // retention has deleted the beginning of the batch
		return foundRecord{}, nil
	}
	rec, _, err := record.Cut(record.Slice(b.Records, uint64(offset-b.First), uint64(b.Count)))
	return foundRecord{data: rec, position: b.PositionOf(offset)}, err
}
