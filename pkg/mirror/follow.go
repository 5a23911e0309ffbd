package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// copyBytes is the size at which the mirror stops adding messages to a Copy request.
	copyBytes = 768 << 10
	// bytesPerTimeout is how many bytes of a Copy request earn it another callTimeout. Otherwise a large record would never
	// cross a link that is fast enough for all others.
	bytesPerTimeout = 2 << 20
	// catchUpPeriod is the time between surveys while a promotion waits.
	catchUpPeriod = 20 * time.Millisecond
)

// task holds the options and the state that the sessions of one call of Mirror.run share.
type task struct {
	patterns  []string // to add to the link
	rate      config.Size
	isCatchUp bool // the task ends when it has caught up
	// hasLink is set once the target has a link that follows the source. The task never creates that link again, even if
	// a promotion has happened without the task noticing it.
	hasLink bool
	// awaited is the comparison whose consumers will be copied once the target has its records; nil: there is none.
	awaited      *comparison
	copied       *comparison // the last one whose records and consumers were copied; nil: there is none
	refusal      string      // why the target has refused one of the consumers that were copied last
	hasConsumers bool        // the task has copied all consumers of some moment
	standby      int         // for how many more surveys the task leaves the records to another mirror

	oversized map[uint64]oversizedRecord // by the id of its topic in the source
}

// session copies with one stream of the source, until the first error.
type session struct {
	*Mirror
	*task
	current     *comparison
	read        *nodev1.ReadRequest // Offsets has all topics of the stream
	isSettled   bool                // the last survey found nothing to do
	hasCaughtUp bool                // the target has all that the source had at some moment of the task
	warned      map[string]bool     // the topics for which warnOfSkip has logged
}

// Follow copies until ctx ends, and then returns nil. It retries after every error except a *RefusedError.
func (m *Mirror) Follow(ctx context.Context) error {
	if err := m.run(ctx, &task{patterns: m.cfg.Topics, rate: m.cfg.Rate}); ctx.Err() == nil {
		return err
	}
	return nil
}

// run runs one session after the other. A catch-up task gives up if its sessions copy nothing within the timeout.
func (m *Mirror) run(ctx context.Context, t *task) error {
	backoff := wait.Backoff{Min: minRetryPause, Max: maxRetryPause}
	lastProgress := time.Now()
	for {
		before := m.records.Load()
		err := (&session{Mirror: m, task: t}).follow(ctx)
		if err == nil || ctx.Err() != nil || errors.As(err, new(*RefusedError)) {
			return err
		}
		if m.records.Load() > before {
			backoff.Reset()
			lastProgress = time.Now()
		}
		if !errors.Is(err, errReplan) {
			m.fail(err)
		}
		if t.isCatchUp && time.Since(lastProgress) > m.cfg.Timeout {
			return err
		}
		if wait.Sleep(ctx, backoff.Next()) != nil {
			return err
		}
	}
}

// follow alternates between copying records and surveying the clusters. Only one Copy request is in flight at a time,
// so the target always has a prefix of the source's log.
func (s *session) follow(ctx context.Context) error {
	if err := s.survey(ctx); err != nil || s.isCatchUp && s.hasCaughtUp {
		return err
	}
	for s.standby > 0 {
		s.standby--
		if err := wait.Sleep(ctx, s.pause()); err != nil {
			return err
		}
		if err := s.survey(ctx); err != nil {
			return err
		}
	}
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opening := time.AfterFunc(callTimeout, cancel) // no survey notices a silent source meanwhile
	stream, err := s.openStream(ctx)
	opening.Stop()
	if err != nil {
		return err
	}
	in := newInbox()
	var readErr error // valid once in.messages is closed
	reader.Go(func() {
		defer close(in.messages)
		readErr = in.fill(ctx, stream.Recv)
	})
	due := time.NewTimer(s.pause())
	resume := time.NewTimer(0)
	defer due.Stop()
	defer resume.Stop()
	for err == nil && (!s.isCatchUp || !s.hasCaughtUp) {
		next := in.messages
		if d := time.Until(s.resume); d > 0 && s.rate > 0 {
			// Pause only the records. Sleeping here would also delay the surveys, and so the status.
			next = nil
			resume.Reset(d)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-resume.C:
		case <-due.C:
			if err = s.survey(ctx); err == nil && (s.standby > 0 || !s.isStreamCurrent()) {
				err = errReplan
			}
			due.Reset(s.pause())
		case first, ok := <-next:
			if !ok {
				return streamError(readErr)
			}
			in.release(first)
			err = s.write(ctx, first, in)
		}
	}
	return err
}

// streamError returns errReplan for a gap, which the next survey skips or reports.
func streamError(err error) error {
	if info, _ := apierr.From(err); info.Reason == apierr.ReasonOutOfRange {
		return errReplan
	}
	return fmt.Errorf("read the source: %w", err)
}

// pause returns the time until the next survey.
func (s *session) pause() time.Duration {
	if s.isCatchUp {
		return catchUpPeriod + s.current.extraPause/8
	}
	return s.period + s.current.extraPause
}

// openStream opens a stream of the flowing topics' records from the node that has just described the source.
func (s *session) openStream(ctx context.Context) (nodev1.Mirror_ReadPagesClient, error) {
	d := s.current.source
	s.read = &nodev1.ReadRequest{
		ClusterId: d.GetClusterId(), Position: d.GetPosition(), NextTopicId: d.GetNextTopicId(),
		Patterns: s.current.link.GetPatterns(), Offsets: map[uint64]uint64{},
	}
	for _, p := range s.current.pairs {
		if p.isFlowing() {
			s.read.Offsets[p.source.GetId()] = p.next
			s.read.Awaited = append(s.read.Awaited, p.awaited()...)
			if rule := p.gapRule(); rule != nodev1.GapRule_GAP_RULE_UNSPECIFIED {
				put(&s.read.Gaps, p.source.GetId(), rule)
			}
			if apiconf.FromNode(p.source).Keys != 0 {
				put(&s.read.Cleans, p.source.GetId(), p.clean())
			}
		}
	}
	return s.source.read(ctx, s.read)
}

// isStreamCurrent reports whether the stream matches the last survey. It must carry each flowing topic
// from where its copy ends, and no stopped topic.
func (s *session) isStreamCurrent() bool {
	for _, p := range s.current.pairs {
		id := p.source.GetId()
		next, has := s.read.GetOffsets()[id]
		hasHoles := s.read.GetGaps()[id] == nodev1.GapRule_GAP_RULE_HOLES
		isOutdated := p.next < next || hasHoles != p.target.GetFilling() || p.clean() != s.read.GetCleans()[id]
		isStreamed := has || id >= s.read.GetNextTopicId()
		if isStreamed != p.isFlowing() || p.isFlowing() && isOutdated {
			return false
		}
	}
	return slices.Equal(s.read.GetPatterns(), s.current.link.GetPatterns())
}

// write copies the records of resp, and of some already buffered messages, to the target.
func (s *session) write(ctx context.Context, resp *nodev1.ReadResponse, more inbox) error {
	var batches []*nodev1.MirrorBatch
	var bindings, late []entry.Binding
	var size, bytes int
	for {
		if !s.current.agreesOnAppendOnly(resp) || !s.current.knowsGaps(resp) {
			return errReplan // the next survey binds the change
		}
		for _, t := range resp.GetTopics() {
			b := (&pair{name: t.GetName(), source: t}).binding()
			switch p := s.current.find(t.GetName()); {
			case s.current.isFlowing(t) && p.knows(t.GetCompaction()): // a survey has bound it
				continue
			case s.current.isFlowing(t): // the retention period in the stream may be outdated
				b = p.binding()
			case p != nil && p.target.GetWritten(): // a restored source may use the id of the old copy again
				return errReplan
			case s.current.isHeld(t.GetName()): // a new partition must wait with the others (R12)
				return errReplan
			case apiconf.FromNode(t).Keys == record.KeysNewest:
				// A restore may have brought it with null values that are no tombstones. Only a description says where they end.
				return errReplan
			}
			b.Keys = keysOf(t)
			bindings = append(bindings, b)
		}
		for _, b := range resp.GetBatches() {
			if len(b.GetOutcome()) > 0 { // it belongs to no topic
				size += entry.CopyOverhead + len(b.GetOutcome())
				continue
			}
			late = s.appendLateStart(late, b)
			bytes += len(b.GetRecords())
			size += entry.CopyOverhead + len(b.GetTopic()) + len(b.GetRecords()) + len(b.GetDone()) + len(b.GetRun())
			s.read.Offsets[b.GetTopicId()] = b.GetFirstOffset() + uint64(b.GetCount())
		}
		batches = append(batches, resp.GetBatches()...)
		isAtRate := s.rate > 0 && config.Size(bytes) >= s.rate/10
		if len(more.messages) == 0 || size >= copyBytes || isAtRate {
			break
		}
		resp = <-more.messages
		more.release(resp)
	}
	if s.rate > 0 {
		s.resume = time.Now().Add(time.Duration(bytes) * time.Second / time.Duration(s.rate))
	}
	// Bind before copying. The target refuses records without a copy, and must learn of a compaction first (R9).
	for chunk := range slices.Chunk(bindings, maxChangeItems) {
		refusal, err := s.target.change(ctx, entry.MirrorChange{Op: entry.Bind, Peer: s.source.id, Bindings: chunk})
		if err != nil {
			return err
		}
		if refusal != "" {
			return errReplan // the next survey reports the reason
		}
	}
	if err := s.skip(ctx, late); err != nil {
		return err
	}
	return s.copyInOrder(ctx, batches)
}

// copy appends batches to the target as one entry.
func (s *session) copy(ctx context.Context, batches []*nodev1.MirrorBatch) error {
	if len(batches) == 0 {
		return nil
	}
	req := &nodev1.CopyRequest{Source: s.source.id, Batches: batches}
	for _, b := range batches {
		if clean := s.read.GetCleans()[b.GetTopicId()]; clean != 0 {
			put(&req.Cleans, b.GetTopicId(), clean)
		}
	}
	timeout := callTimeout * time.Duration(1+recordBytes(batches)/bytesPerTimeout)
	err := s.target.call(ctx, timeout, func(ctx context.Context, leader nodev1.MirrorClient) error {
		_, err := leader.Copy(ctx, req)
		return err
	})
	if err != nil {
		return s.noteOversized(batches, err)
	}
	for _, b := range batches {
		if n := len(b.GetRecords()); n > 0 { // not a hole
			s.records.Add(uint64(b.GetCount()))
			s.bytes.Add(uint64(n))
		}
	}
	return nil
}

func put[K, V comparable](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}
