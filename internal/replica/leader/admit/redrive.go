package admit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Clients up to v0.5.0 redrive a job by appending its dead letter to the topic, with the token of the queue's
// record.RedriveCursor. Every other reader would get that record a second time, and it would undo later writes of its key.
// So the leader runs the job in place instead, or leaves the letter out (Q6).

// inPlaceTimeout bounds the work of redriveInPlace. The client waits meanwhile.
const inPlaceTimeout = 2 * time.Second

// leftOutLines limits the log lines of leaveOut, since one redrive can leave out thousands of dead letters.
var leftOutLines = loglimit.Rule{Period: time.Minute, Burst: 20}

// guardRedrive decides about a group that has the `done` token of a redrive cursor. It returns nil if the group stays as
// it is, and otherwise the error for Batch.Refuse, which may be a substitute.
func (g *guardedGroup) guardRedrive() error {
	p := &g.parts[0]
	done := p.Done
	topic := strings.TrimSuffix(done.Topic, record.DeadSuffix)
	// If a token for several letters were refused, its client would skip them all.
	isOneRecord := len(g.parts) == 1 && p.Count == 1 && done.Span <= 1
	if !isOneRecord || record.BaseTopic(p.Topic) != record.BaseTopic(topic) {
		return nil
	}
	cursor, _ := g.s.cfg.Catalog.Consumers.Find(done.Consumer)
	if cursor.Consumer.Judge(done, cursor.Topic.Next) != machine.Accepted {
		return nil // the state machine refuses it
	}
	switch isCopy, err := copiesLetter(g.s.cfg.Catalog, cursor.Topic, p); {
	case pack.InBucket(err) != nil:
		return err
	case err != nil:
		return &batcher.LookupError{Topic: p.Topic, Cause: err}
	case !isCopy:
		return nil
	}
	letter := done.Offset - 1
	for _, queue := range g.s.cfg.Catalog.Consumers.QueuesOf(topic) {
		if record.RedriveCursor(queue.Name) != done.Name {
			continue
		}
		if offset, isListed := queue.Jobs.JobOfLetter(letter); isListed {
			return g.redriveInPlace(queue.Consumer, offset)
		}
		if letter >= queue.FirstLetter { // the queue has not forgotten that job, so it was cancelled or redriven
			return apierr.AlreadyDone{Topic: done.Topic, Name: done.Name}
		}
	}
	return g.s.leaveOut(done)
}

// copiesLetter reports whether a part's only record is the dead letter of its token. With another key or value, it is a new
// record: its program may have mended it.
func copiesLetter(topics *catalog.Catalog, letters catalog.Topic, p *record.Part) (bool, error) {
	rec, _, _ := record.Cut(p.Records)
	if record.Header(rec, record.HeaderOnlyQueue) != nil {
		return true, nil
	}
	offset := p.Done.Offset - 1
	batches, err := topics.Records.Read(letters.NoWait(), offset, 1, func(n int) []byte { return make([]byte, n) })
	if _, isGone := errors.AsType[*commitlog.OutOfRangeError](err); isGone {
		return true, nil
	}
	if err != nil || len(batches) == 0 {
		return false, cmp.Or(err, catalog.ErrRestoring)
	}
	b := &batches[0]
	letter, _, _ := record.Cut(record.Slice(b.Records, uint64(offset-b.First), uint64(b.Count)))
	return bytes.Equal(record.KeyField(rec), record.KeyField(letter)) && bytes.Equal(record.ValueField(rec), record.ValueField(letter)), nil
}

// redriveInPlace returns the substitute that runs a dead job again at its own offset. The client may lack the permission for
// such a redrive, but its append would have made the job run too.
func (g *guardedGroup) redriveInPlace(queue record.Consumer, offset record.Offset) error {
	done := *g.parts[0].Done
	return g.substitute(func() ([]batcher.PartResult, record.Position, error) {
		ctx, cancel := context.WithTimeout(context.Background(), inPlaceTimeout)
		defer cancel()
		count, err := g.s.cfg.Consumers.Redrive(ctx, queue, []record.Offset{offset})
		if err != nil {
			return nil, 0, &batcher.LookupError{Topic: queue.Topic, Cause: err}
		}
		if count == 0 { // another call was faster, or the job has just lost its record
			return nil, 0, g.s.leaveOut(&done)
		}
		// The cursor moves last, or a failure would leave the job dead behind it.
		res, err := g.s.commitDone(done, queue.Topic)
		return []batcher.PartResult{{Offset: offset}}, res.Position, err
	})
}

// leaveOut returns the refusal of a dead letter without a dead job. After ALREADY_DONE, every client goes on with the next one.
// It also logs the refusal, since a client need not tell its user.
func (s *Submitter) leaveOut(done *record.Mark) error {
	const why = "the queue does not list its job as dead"
	if dropped, ok := s.leftOutLines.Allow(leftOutLines, struct{}{}); ok {
		pairs := []any{"topic", done.Topic, "offset", done.Offset - 1, "cursor", done.Name, "why", why}
		s.cfg.Logger.Warn("a redrive does not send a dead letter back", loglimit.WithDropped(pairs, dropped)...)
	}
	return apierr.AlreadyDone{Topic: done.Topic, Name: done.Name, Why: why}
}
