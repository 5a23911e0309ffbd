package consume

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// topicEnd is the end of a topic at the start of a run without Follow. Without it, writers could keep that run going forever.
type topicEnd struct {
	offsets map[uint32]uint64 // of each partition's end, or of its first open record
	unread  map[uint32]bool   // the partitions with records to print; guarded by cursorPrinter.writeMu
	hasOpen bool              // a transaction was open
	found   time.Time
}

// isBefore reports whether the end precedes a record. Records come in the order of their appends, so it precedes all later ones too.
func (e *topicEnd) isBefore(res *logv1.ConsumeResponse) bool {
	return res.GetRecord().GetOffset() >= e.offsets[res.GetPartition()]
}

// reach notes that a record is printed, and returns whether it is the last. If a partition ends in a hole, no record is the
// last, and checkEnd ends the run.
func (e *topicEnd) reach(res *logv1.ConsumeResponse) bool {
	if res.GetRecord().GetOffset()+1 != e.offsets[res.GetPartition()] {
		return false
	}
	delete(e.unread, res.GetPartition())
	return len(e.unread) == 0
}

// prepare creates the cursor if it is missing, sets p.end, and returns whether there may be records to print.
func (p *cursorPrinter) prepare(ctx context.Context) (hasWork bool, _ error) {
	err := p.leader.Do(ctx, func(ctx context.Context) error {
		next, err := p.peek(ctx)
		if err != nil || p.Follow {
			return err
		}
		hasWork = next.GetRecord() != nil
		p.end, err = p.findEnd(ctx)
		return err
	})
	return hasWork || p.Follow, err
}

func (p *cursorPrinter) findEnd(ctx context.Context) (*topicEnd, error) {
	partitions, err := p.leader.Topic(p.Consumer.Topic).Partitions(ctx)
	if err != nil {
		return nil, err
	}
	end := &topicEnd{offsets: map[uint32]uint64{}, unread: map[uint32]bool{}, found: time.Now()}
	for _, t := range partitions {
		end.offsets[p.partitionOf(t.GetName())] = t.GetNext() - t.GetUndecided()
		end.hasOpen = end.hasOpen || t.GetUndecided() > 0
	}
	cursors, err := p.leader.Cursors(ctx, p.Consumer.Topic)
	for _, c := range cursors {
		partition := p.partitionOf(c.GetTopic())
		if c.GetName() == p.Consumer.Name && c.GetNext() < end.offsets[partition] {
			end.unread[partition] = true
		}
	}
	return end, err
}

// partitionOf returns the number that responses have for a partition's name. They have none if the command reads only that partition.
func (p *cursorPrinter) partitionOf(name string) uint32 {
	if _, _, isOne := record.SplitPartition(p.Consumer.Topic); isOne {
		return 0
	}
	_, partition, _ := record.SplitPartition(name)
	return uint32(partition)
}

// peek returns the first uncommitted record, if there is one. It neither waits for the cursor's reader nor disturbs it.
func (p *cursorPrinter) peek(ctx context.Context) (*logv1.ConsumeResponse, error) {
	next, err := p.cursor.Next(ctx, "", 0)
	isOnlyGap := next.GetRecord() == nil && next.GetSkipped() > 0
	if !isOnlyGap || p.Follow {
		return next, err
	}
	// No record will report these deletions. Without a commit, each run would.
	if err := p.cursor.Commit(ctx, next.GetDone()); err != nil {
		return nil, err
	}
	p.skipped.Add(next.GetSkipped())
	return next, nil
}

// checkEnd returns errEnd if nothing is left to print, as after a rewind or the commits of another reader.
func (p *cursorPrinter) checkEnd(ctx context.Context) error {
	return p.leader.Do(ctx, func(ctx context.Context) error {
		described, err := p.cursor.Describe(ctx) // peek would create a deleted cursor again
		if err != nil {
			return err
		}
		next, err := p.peek(ctx)
		if err != nil {
			return err
		}
		if next.GetRecord() == nil || p.end.isBefore(next) {
			return errEnd
		}
		isStandby := described.GetStandbys() > 0 && p.out.isEmpty()
		if isStandby && time.Since(p.end.found) > standbyPatience {
			p.standbyWarning.Do(func() { p.Warnf("waiting for another reader of %s; -take-over replaces it", p.Consumer) })
		}
		return nil
	})
}

// standbyPatience is how long a run without Follow waits for another reader before it says so.
const standbyPatience = 5 * time.Second
