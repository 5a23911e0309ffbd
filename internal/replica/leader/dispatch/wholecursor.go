package dispatch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// turnOffsets is how far a cursor reads in one partition while others have records. Each change of partition costs a commit.
const turnOffsets = 16

// cursorTurn says that a cursor stays in a partition while its offset there is in [first, end).
type cursorTurn struct {
	partition  int
	first, end record.Offset
}

// CursorOfToken returns the cursor of the partition that a done token names, given one with a bare topic.
func CursorOfToken(name record.Consumer, done string) record.Consumer {
	if row, _, _ := strings.Cut(done, "~"); record.BaseTopic(row) == name.Topic {
		return inPartition(name, partitionOf(row))
	}
	return name // parsing the token tells what is wrong with it
}

// NextOfAll is Next for all partitions of a bare topic, which it serves in turn. Step.Done names the partition, also beside a
// *MissedError.
func (d *Dispatcher) NextOfAll(ctx context.Context, caller Caller, name record.Consumer, done string, wait time.Duration) (Step, error) {
	if err := checkDuration("wait_ms", wait, MaxWait); err != nil {
		return Step{}, err
	}
	deadline := time.Now().Add(wait)
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return Step{}, err
	}
	c := cursorCall{t: t, caller: caller, name: name}
	if err := c.resume(ctx, done); err != nil {
		return Step{}, err
	}
	defer t.addReader(c.at)()
	if err := c.await(ctx, deadline); err != nil {
		return c.result, err
	}
	switch {
	case done == "":
	case c.result.Done.Consumer != c.at.Consumer:
		// The new token says nothing of the former partition. If a failover lost that commit, no later one would repeat it (D8).
		err = t.commitNow(ctx, c.at)
	case c.result.Done.Offset == c.at.Offset:
		// A caller that has not advanced gets its own token back, also that of a batch.
		sent, _ := record.ParseToken("done", done)
		c.result.Done.Span = sent.Span
	}
	return c.result, err
}

// cursorCall is one call of NextOfAll.
type cursorCall struct {
	t      *term
	caller Caller
	name   record.Consumer
	at     record.Mark // the caller's token, or else the offset in partition 0
	result Step
}

func (c *cursorCall) resume(ctx context.Context, done string) (err error) {
	if done == "" {
		views, err := c.t.ensureAll(ctx, c.caller, c.name)
		if err == nil {
			c.at = markAtCommit(views[0].Consumer)
		}
		return err
	}
	own := CursorOfToken(c.name, done)
	c.at, err = c.t.resume(ctx, c.caller, own, done)
	if isRefusedAs(err, machine.NotFound) && c.t.topics.Partitions(c.name.Topic) > 0 {
		return refusal(own, machine.Moved) // a topic with fewer partitions has taken the name
	}
	if err == nil {
		c.t.commitSoon(c.at)
	}
	return err
}

func markAtCommit(c *machine.Consumer) record.Mark {
	return record.Mark{Consumer: c.Consumer, Epoch: c.Epoch, Offset: c.Next}
}

func isRefusedAs(err error, v machine.Verdict) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Verdict == v
}

// await sets c.result, as soon as a partition has a record or at the deadline.
func (c *cursorCall) await(ctx context.Context, deadline time.Time) error {
	var news catalog.PartitionNews
	for {
		news = c.t.topics.Consumers.WatchPartitions(c.name, news.Version)
		own, err := c.t.lookupInEpoch(c.at.Consumer, c.at.Epoch)
		if err != nil {
			return err
		}
		if own.Topic.HasPartitionedKeys() {
			err = c.visitInWindows(ctx, news.Changed)
		} else {
			err = c.visitInTurn(ctx, news.Changed, nil)
		}
		if err != nil || c.result.Found || !time.Now().Before(deadline) {
			return err
		}
		leave, err := c.t.addWaiter(c.caller)
		if err != nil {
			return err
		}
		err = c.t.await(ctx, deadline, news.Next)
		leave()
		if err != nil {
			return err
		}
	}
}

// visitInTurn visits the sorted partitions until one has a record. ends may be nil.
func (c *cursorCall) visitInTurn(ctx context.Context, partitions []int, ends *windowEnds) error {
	current, isOver := c.turn()
	first := current.partition
	if isOver {
		first++
	}
	start, _ := slices.BinarySearch(partitions, first)
	for i := range partitions {
		partition := partitions[(start+i)%len(partitions)]
		from, err := c.visit(ctx, partition, ends)
		if err != nil {
			return err
		}
		if !c.result.Found {
			continue
		}
		if isOver || partition != current.partition {
			c.setTurn(cursorTurn{partition, from, c.result.Done.Offset - 1 + turnOffsets})
		}
		return nil
	}
	return nil
}

// turn returns the current turn. It goes by offsets and not by calls, so that a repeated call gets the same record.
func (c *cursorCall) turn() (_ cursorTurn, isOver bool) {
	c.t.mu.Lock()
	current := c.t.cursors.get(c.name, c.t.topics).turn
	c.t.mu.Unlock()
	if current == (cursorTurn{}) {
		return cursorTurn{partition: partitionOf(c.at.Topic) - 1}, true // a new leader begins where the caller is
	}
	r, err := c.t.lookup(inPartition(c.name, current.partition))
	if err != nil || r.Consumer == nil { // the visit handles that
		return current, true
	}
	_, next := c.t.cursorState(r.Consumer)
	return current, next < current.first || next >= current.end
}

func (c *cursorCall) setTurn(next cursorTurn) {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	c.t.cursors.get(c.name, c.t.topics).turn = next
}

// visit looks for a partition's next record, and returns the offset from which it has looked.
func (c *cursorCall) visit(ctx context.Context, partition int, ends *windowEnds) (from record.Offset, _ error) {
	r, err := c.open(ctx, inPartition(c.name, partition))
	if err != nil || r.Consumer == nil {
		return 0, err
	}
	_, from = c.t.cursorState(r.Consumer)
	at := markAtCommit(r.Consumer)
	isOwn := at.Consumer == c.at.Consumer
	if isOwn {
		at = c.at
	} else if from >= r.Topic.ReadEnd() {
		return from, nil
	}
	s := Step{Done: at, ends: ends}
	_, err = c.t.awaitStep(ctx, at, &s)
	// Without a record, the caller stays in its partition, unless it has yet to hear of records that retention has deleted.
	isBestIdle := s.Skipped > 0 || isOwn && c.result.Skipped == 0
	if err != nil || s.Found || isBestIdle {
		c.result = s
	}
	return from, err
}

// open returns a partition's cursor, and creates it at the lowest offset if only other partitions have one. The view has no
// consumer for a row of dead letters that does not exist.
func (c *cursorCall) open(ctx context.Context, row record.Consumer) (catalog.ConsumerView, error) {
	r, err := c.t.lookup(row)
	if err == nil && r.Consumer == nil {
		// A cursor that was deleted meanwhile must not come back, and deliver the whole topic again.
		_, err = c.t.addMissing(ctx, c.caller, c.name, false)
		if err == nil {
			r, err = c.t.lookup(row)
		}
	}
	switch {
	case isRefusedAs(err, machine.NotFound) && row != c.at.Consumer:
		return catalog.ConsumerView{}, nil
	case isRefusedAs(err, machine.NoConsumer), err == nil && r.Consumer == nil:
		return r, refusal(row, machine.Moved)
	}
	return r, err
}

// commitNow returns once the cursor has durably reached a resolved mark.
func (t *term) commitNow(ctx context.Context, at record.Mark) error {
	r, err := t.lookupInEpoch(at.Consumer, at.Epoch)
	if err != nil || at.Offset <= r.Consumer.Next {
		return err
	}
	applied, err := t.raft.Mark(at)
	if err != nil {
		return err
	}
	switch verdicts, err := applied(ctx); {
	case err != nil:
		return cmp.Or(context.Cause(ctx), t.raft.Refusal()) // a read has no unknown outcome, since it can be repeated
	case verdicts[0] != machine.AlreadyDone:
		return refusal(at.Consumer, verdicts[0])
	}
	return nil
}
