package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// The refusals of a snapshot that only another mirror causes.
const (
	refusedForDone     = "fenced" // it has copied a newer done
	refusedForSnapshot = "stale"  // it has copied a newer snapshot
)

// refusedForOffset refuses a consumer that is beyond the end of its copy.
const refusedForOffset = "never delivered"

// standbySurveys is for how many surveys a mirror copies no records after another one has overtaken its snapshot. If both
// kept copying, each could void every snapshot of the other.
const standbySurveys = 3

// syncConsumers is a survey's step for the consumers. It makes s.current the awaited snapshot, unless there is one
// already. It copies that snapshot if the target has all of its records.
func (s *session) syncConsumers(ctx context.Context) error {
	now := s.current
	link := linkTo(now.target, s.source.id)
	if newest := max(link.GetVersion(), link.GetReached()); now.source.GetVersion() < newest {
		// The source was described after the target, so it was restored from older disks. Without a reset, the target
		// would refuse its snapshots as outdated (R3).
		if _, err := s.target.change(ctx, entry.MirrorChange{Op: entry.Reset, Peer: s.source.id, Version: newest}); err != nil {
			return err
		}
		link.Version = 0
		link.Reached = 0
		link.Exact = false
	}
	if now.hasChanges {
		s.awaited = now
	}
	if s.awaited == nil || !isCopied(s.awaited.source, now.flowing()) {
		// A snapshot ahead of the records would finish inputs whose outputs the target lacks (R2).
		return nil
	}
	return s.copySnapshot(ctx)
}

// copySnapshot copies the consumers of s.awaited. The target must have the records of all entries up to its version.
func (s *session) copySnapshot(ctx context.Context) error {
	due := s.awaited
	link := linkTo(s.current.target, s.source.id)
	s.awaited = nil
	s.copied = due
	w := &snapshotWriter{target: &s.target, change: entry.MirrorChange{Op: entry.Sync, Peer: s.source.id, Version: due.source.GetVersion()}}
	if link.GetReached() > due.source.GetVersion() {
		// The target has a newer done, whose job this snapshot would reopen (R3).
		w.overtaken = refusedForDone
	}
	if err := s.writeSnapshot(ctx, due, w); err != nil {
		return err
	}
	isWhole := w.refusal == "" && !due.source.GetPartial()
	if isWhole {
		// After only part of a snapshot, a higher floor could delete jobs that the target does not know yet (R6).
		if err := w.settle(ctx, s.current.floorsOf(due)); err != nil {
			return err
		}
	} else if w.refusal == refusedForOffset { // a first copy has yet to pass deleted records, so the next snapshot fits
		w.refusal = ""
	}
	isCovered := due.isCovered() && s.current.isCovered()
	// An exact link promises that no job repeats after a promotion, so the snapshot must have reached every copy (R4).
	canVouch := isCovered && isWhole && s.current.hasCopiesOf(due)
	switch {
	case canVouch && !link.GetExact():
		w.change.Op = entry.Vouch
	case !isCovered && link.GetExact():
		w.change.Op = entry.Doubt
	}
	if err := w.flush(ctx); err != nil {
		return err
	}
	if w.overtaken == refusedForDone && !s.isCatchUp {
		s.standby = standbySurveys
	}
	s.refusal = w.refusal
	isDone := isWhole || w.refusal != "" // a limit would refuse the rest again
	if s.current.isSealed() {
		// The last snapshot of a promotion counts only if nothing came between its comparison and its copy.
		isDone = isDone && due == s.current && w.overtaken == ""
		// A seal refuses further records, so most transactions end at once. The retries wait for that, but not for a dead
		// producer's timeout: all writers have no cluster meanwhile.
		if s.isCatchUp && s.current.hasOpenTransactions() {
			return errOpenTransactions
		}
		isDone = isDone && !due.hasOpenTransactions()
	}
	s.hasConsumers = s.hasConsumers || isDone
	return nil
}

func (s *session) writeSnapshot(ctx context.Context, due *comparison, w *snapshotWriter) error {
	cursorsAndRemovals, err := s.changesOf(due)
	if err != nil {
		return err
	}
	for partitions := range byWholeConsumer(cursorsAndRemovals) {
		if err := w.addTogether(ctx, partitions); err != nil {
			return err
		}
	}
	for _, t := range due.source.GetTopics() {
		if !s.current.isFlowing(t) || s.current.lacksLetters(t.GetName()) {
			continue
		}
		for _, encoded := range t.GetChanges() {
			k, err := entry.DecodeCopiedConsumer(encoded)
			if err != nil {
				return fmt.Errorf("topic %q has jobs that this version cannot read: %w", t.GetName(), err)
			}
			k.SourceID = t.GetId()
			if err := w.add(ctx, k, len(encoded)); err != nil {
				return err
			}
		}
		t.Changes = nil // the comparison may live on
	}
	return w.flush(ctx)
}

// isCovered reports whether every done of the source reaches the target with its output.
func (c *comparison) isCovered() bool {
	isInexact := func(l *nodev1.MirrorLink) bool { return stateOf(l) == entry.Follow && !l.GetExact() }
	return !slices.ContainsFunc(c.pairs, func(p *pair) bool {
		return p.problem != "" || isInexact(linkTo(c.source, p.source.GetOrigin().GetClusterId()))
	})
}

// hasCopiesOf reports whether no pattern was added and no copy was replaced since an earlier comparison.
func (c *comparison) hasCopiesOf(earlier *comparison) bool {
	return slices.Equal(c.link.GetPatterns(), earlier.link.GetPatterns()) && !slices.ContainsFunc(earlier.pairs, func(was *pair) bool {
		p := c.find(was.name)
		return p != nil && p.target.GetId() != was.target.GetId()
	})
}

// snapshotWriter splits a snapshot into entries.
type snapshotWriter struct {
	target      *cluster
	change      entry.MirrorChange
	size, pages int    // of change
	refusal     string // the first one by a limit
	overtaken   string // the refusal that has ended the snapshot
}

// addTogether puts the partitions of a cursor into one entry. After a promotion between two entries, the cursor would repeat a
// key's old value in one partition, but not its new value in another (R13). Only the metadata of a Kafka group can exceed an entry.
func (w *snapshotWriter) addTogether(ctx context.Context, partitions []entry.CopiedConsumer) error {
	if len(w.change.Consumers)+len(partitions) > entry.MaxCopiedConsumers {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	for _, k := range partitions {
		w.change.Consumers = append(w.change.Consumers, k)
		w.size += len(k.Topic) + len(k.Name) + len(k.Committed.Metadata)
		if w.size < copyBytes {
			continue
		}
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	return w.flushIfFull(ctx)
}

func (w *snapshotWriter) add(ctx context.Context, k entry.CopiedConsumer, size int) error {
	all := w.change.Consumers
	if n := len(all); n > 0 && all[n-1].Consumer == k.Consumer && !all[n-1].Remove {
		all[n-1].Pages = append(all[n-1].Pages, k.Pages...)
	} else {
		w.change.Consumers = append(all, k)
	}
	w.size += size
	w.pages += len(k.Pages)
	return w.flushIfFull(ctx)
}

func (w *snapshotWriter) flushIfFull(ctx context.Context) error {
	if w.size < cmp.Or(w.target.pageBytes, maxChangeBytes) && w.pages < entry.MaxCopiedPages && len(w.change.Consumers) < entry.MaxCopiedConsumers {
		return nil
	}
	return w.flush(ctx)
}

// settle sends the source's floors, after all consumers.
func (w *snapshotWriter) settle(ctx context.Context, floors []entry.Binding) error {
	for chunk := range slices.Chunk(floors, maxChangeItems) {
		if err := w.send(ctx, entry.MirrorChange{Op: entry.Settle, Peer: w.change.Peer, Version: w.change.Version, Bindings: chunk}); err != nil {
			return err
		}
	}
	return nil
}

func (w *snapshotWriter) flush(ctx context.Context) error {
	change := w.change
	w.change.Consumers = nil
	w.size = 0
	w.pages = 0
	return w.send(ctx, change)
}

func (w *snapshotWriter) send(ctx context.Context, change entry.MirrorChange) error {
	if w.overtaken != "" || change.Op == entry.Sync && change.Consumers == nil {
		return nil
	}
	refusal, err := w.target.change(ctx, change)
	if refusal == refusedForDone || refusal == refusedForSnapshot {
		w.overtaken = refusal
	} else {
		w.refusal = cmp.Or(w.refusal, refusal)
	}
	return err
}

// copyInOrder copies batches. Between them, in the order of the source's log, it copies the awaited snapshot and begins
// the new generations of queues.
func (s *session) copyInOrder(ctx context.Context, batches []*nodev1.MirrorBatch) error {
	from := 0
	for i, b := range batches {
		generation, err := s.newGeneration(b)
		if err != nil {
			return err
		}
		isAfterSnapshot := s.awaited != nil && s.awaited.hasChanges && b.GetIndex() > s.awaited.source.GetVersion()
		if generation == nil && !isAfterSnapshot {
			continue
		}
		// The snapshot must follow the outputs up to its version (R2), and precede the first later done (R3).
		if err := s.copy(ctx, batches[from:i]); err != nil {
			return err
		}
		from = i
		if isAfterSnapshot {
			if err := s.copySnapshot(ctx); err != nil {
				return err
			}
		}
		if generation != nil {
			// After a refusal, the target notes that it has missed the done (R4).
			begin := entry.MirrorChange{Op: entry.BeginRun, Peer: s.source.id, Version: b.GetIndex(), Consumers: generation}
			if _, err := s.target.change(ctx, begin); err != nil {
				return err
			}
		}
		if s.standby > 0 {
			return errReplan
		}
	}
	return s.copy(ctx, batches[from:])
}

// newGeneration returns the queue whose generation b announces, unless the target is known to have that generation.
func (s *session) newGeneration(b *nodev1.MirrorBatch) ([]entry.CopiedConsumer, error) {
	if b.GetRun() == nil {
		return nil, nil
	}
	k, err := entry.DecodeCopiedConsumer(b.GetRun())
	if err != nil {
		return nil, fmt.Errorf("a batch of topic %q names a queue that this version cannot read: %w", b.GetTopic(), err)
	}
	if held, ok := s.current.queues[k.Consumer]; ok && held.Run == k.Run {
		return nil, nil
	}
	return []entry.CopiedConsumer{k}, nil
}
