package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// resolveInCursor returns a token as a mark for its own partition, after resolveIn. That mark has the partition's epoch only if
// the token is valid. After an error, only the record check is left to make.
func (d *Dispatcher) resolveInCursor(c *catalog.Cursor, token record.Mark) (record.Mark, error) {
	own := record.Mark{Consumer: token.Consumer, Epoch: token.Epoch, Offset: token.Offset}
	p := c.PartitionOf(&token)
	if p == nil || p.State == nil {
		return own, nil
	}
	if token.Whole.IsSet {
		own.Epoch ^= c.Epoch ^ p.State.Epoch
	}
	if token.Whole.Position > c.StableEnd() { // the cursor would skip records that no reader can have got
		own.Epoch = ^p.State.Epoch
	}
	err := d.resolveIn(&catalog.ConsumerView{Topic: p.Topic, Consumer: p.State}, &own)
	return own, err
}

// resolveWhole is Resolve or ResolveOutput for a topic token. It turns an invalid one into a mark that the state machine refuses.
func (d *Dispatcher) resolveWhole(m *record.Mark, isOutput bool) error {
	t := d.current.Load()
	if t == nil { // a new leader may have yet to apply the record
		return d.raft.Refusal()
	}
	scope := scopeOf(m)
	c, err := t.lookupCursor(context.Background(), scope)
	if err == nil && m.Whole.Position > c.StableEnd() { // a follower may deliver a record before the leader has applied it
		if err := d.catchUp(); err != nil {
			return err
		}
		c, err = t.lookupCursor(context.Background(), scope)
	}
	if t.current.Load() != t {
		return d.raft.Refusal()
	}
	token := *m
	*m = record.Mark{Consumer: token.Consumer, Offset: token.Offset} // no cursor has the epoch 0
	if err != nil {
		return nil //nolint:nilerr // the topic is gone, or is no longer that of the token
	}
	mark, err := t.markOfToken(c, token, isOutput)
	switch {
	case err == nil:
		*m = mark
	case pack.InBucket(err) != nil:
		return err
	case !errors.Is(err, catalog.ErrNotFound):
		return d.raft.Refusal()
	}
	return nil
}

// markOfToken returns the mark of a topic token, or catalog.ErrNotFound for an invalid one.
func (t *term) markOfToken(c *catalog.Cursor, token record.Mark, isOutput bool) (record.Mark, error) {
	own, err := t.resolveInCursor(c, token)
	p := c.PartitionOf(&token)
	switch {
	case isOutput && pack.InBucket(err) != nil: // see ResolveOutput
	case err != nil:
		return own, err
	case p == nil || p.State == nil || own.Epoch != p.State.Epoch:
		return own, catalog.ErrNotFound
	}
	mark, _, err := t.topics.Records.MarkOf(c, token)
	if isOutput {
		err = t.keepOutputOrder(c, &token, err)
	}
	if err == nil {
		t.noteFinishing(c, &token, isOutput)
	}
	return mark, err
}

// refusedOutputTime is how long a refused output keeps later ones out. It covers those that were in flight.
const refusedOutputTime = 10 * time.Second

// refusedOutput is an output whose token needed the bucket, since the offsets of the other partitions were not at hand.
type refusedOutput struct {
	position record.Position
	epoch    uint64
	at       time.Time
	err      error
}

// keepOutputOrder returns the error for an output whose mark was made with err. After a refused output, it also refuses the later
// ones until that is repeated. They would move the cursor past an input without output.
func (t *term) keepOutputOrder(c *catalog.Cursor, token *record.Mark, err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	refused := &t.cursors.get(c.Consumer, t.topics).refusedOutput
	isRecent := refused.epoch == c.Epoch && time.Since(refused.at) < refusedOutputTime
	switch {
	case isRecent && token.Whole.Position > refused.position:
		return refused.err
	case pack.InBucket(err) != nil:
		*refused = refusedOutput{token.Whole.Position, c.Epoch, time.Now(), err}
	case err == nil && token.Whole.Position == refused.position:
		*refused = refusedOutput{}
	}
	return err
}
