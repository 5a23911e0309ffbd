package catalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// CursorScope names a cursor in one partition, or in all that its topic has by now.
type CursorScope struct {
	record.Consumer // with a partition's name, or with the bare name if IsWhole
	IsWhole         bool
}

// Cursor is a cursor in the partitions of its scope. Each partition stores its own offset, and a topic token names a place in
// all of them by a position. The methods here translate between the two.
type Cursor struct {
	CursorScope
	Partitions []CursorPartition
	// Epoch is the sum of the partitions' distinct epochs. A growth copies an epoch, and so keeps the sum. Any rewind changes it.
	Epoch         uint64
	Index         uint64 // a node that has applied this entry has the same offsets, or later ones
	IsUsedByGroup bool   // as in ConsumerView, in any partition
}

// CursorPartition is a partition with its cursor.
type CursorPartition struct {
	Topic
	Number int
	State  *machine.Consumer // immutable; nil: this partition lacks the cursor
}

// CursorIn returns a cursor, which need not exist. Its errors are those of Find.
func (cs *Consumers) CursorIn(ctx context.Context, scope CursorScope) (*Cursor, error) {
	topics, err := cs.c.topicsOf(scope)
	if err != nil {
		return nil, err
	}
	c := &Cursor{CursorScope: scope, Partitions: make([]CursorPartition, len(topics))}
	for i, t := range topics {
		if t.IsCopy() {
			return nil, refuseCopy(scope.Consumer)
		}
		c.Partitions[i] = CursorPartition{Topic: t, Number: partitionOf(t.Name)}
	}
	cs.c.lockReadable(&cs.c.mu)
	err = cs.fill(c)
	cs.c.mu.Unlock()
	if err != nil || c.IsComplete() {
		return c, err
	}
	// A new partition appears a moment before the cursors that its entry gives it.
	if err := cs.c.lockShown(ctx, cs.c.Version()+1); err != nil {
		return nil, err
	}
	defer cs.c.mu.Unlock()
	return c, cs.fill(c)
}

func (c *Catalog) topicsOf(scope CursorScope) ([]Topic, error) {
	find := c.Rows
	if !scope.IsWhole {
		find = func(name string) ([]Topic, error) {
			t, err := c.Find(name)
			return []Topic{t}, err
		}
	}
	if err := c.CheckRestore(scope.Topic); err != nil {
		return nil, err
	}
	return find(scope.Topic)
}

// fill adds the cursors of one moment to c; mu is held.
func (cs *Consumers) fill(c *Cursor) error {
	epochs := make([]uint64, 0, len(c.Partitions))
	for i := range c.Partitions {
		p := &c.Partitions[i]
		if cs.c.byID[p.ID] == nil { // the name may belong to a new topic by now
			return cmp.Or(cs.c.checkRestore(p.Name), ErrNotFound)
		}
		p.State = nil
		if s, exists := cs.all.Get(namedConsumer{name: record.Consumer{Topic: p.Name, Name: c.Name}}); exists {
			p.State = s.state
			epochs = append(epochs, s.state.Epoch)
			c.IsUsedByGroup = c.IsUsedByGroup || cs.isUsedByGroup(s.state)
		}
	}
	slices.Sort(epochs)
	c.Epoch = 0
	for _, epoch := range slices.Compact(epochs) {
		c.Epoch += epoch
	}
	c.Index = cs.c.Version()
	return nil
}

// isUsedByGroup reports whether a Kafka group with members has moved a cursor last; mu is held.
func (cs *Consumers) isUsedByGroup(c *machine.Consumer) bool {
	return c.Committed.IsLast && cs.groups.rows[c.Name].MemberCount > 0
}

// AwaitIndex waits until this node shows the cursors as of an entry.
func (cs *Consumers) AwaitIndex(ctx context.Context, index uint64) error {
	for cs.c.Version() < index {
		cs.c.mu.Lock()
		shown := cs.c.shown.Next()
		cs.c.mu.Unlock()
		if cs.c.Version() >= index {
			break
		}
		if err := wait.For(ctx, shown); err != nil {
			return err
		}
	}
	return nil
}

// First returns the cursor of the scope's first partition, or nil.
func (c *Cursor) First() *machine.Consumer { return c.Partitions[0].State }

// IsComplete reports whether every partition has the cursor.
func (c *Cursor) IsComplete() bool {
	for i := range c.Partitions {
		if c.Partitions[i].State == nil {
			return false
		}
	}
	return true
}

// CheckUndone returns a *TombstonesMissedError if the cursor must not be read until it is rewound. See machine.Consumer.IsUndone.
func (c *Cursor) CheckUndone() error {
	for i := range c.Partitions {
		if p := &c.Partitions[i]; p.State != nil && p.State.IsUndone {
			return &TombstonesMissedError{Partition: p.Number, Offset: p.State.Next, IsUndone: true}
		}
	}
	return nil
}

// Partition returns the partition with that number, or nil.
func (c *Cursor) Partition(number int) *CursorPartition {
	i, exists := slices.BinarySearchFunc(c.Partitions, number, func(p CursorPartition, number int) int { return p.Number - number })
	if !exists {
		return nil
	}
	return &c.Partitions[i]
}

// PartitionOf returns the partition that a token names, or nil.
func (c *Cursor) PartitionOf(token *record.Mark) *CursorPartition {
	return c.Partition(partitionOf(token.Topic))
}

// LogEnd returns the position up to which the log was readable.
func (c *Cursor) LogEnd() record.Position { return c.Partitions[0].Position }

// StableEnd returns the position of the first open record in any partition, or else LogEnd.
func (c *Cursor) StableEnd() record.Position {
	end := c.LogEnd()
	for i := range c.Partitions {
		end = min(end, c.Partitions[i].StablePosition())
	}
	return end
}

// Start returns a token that finishes nothing, so a reader begins with it at the committed offsets.
func (c *Cursor) Start() record.Mark {
	return record.Mark{Consumer: c.Consumer, Epoch: c.Epoch}
}

// Committed returns the offset of the first record that is not committed.
func (p *CursorPartition) Committed() record.Offset {
	if p.State == nil {
		return 0
	}
	return p.State.Next
}

// Clean returns the cursor's clean offset. A redrive builds no state that a tombstone would correct, and a rewind would repeat it.
func (p *CursorPartition) Clean() record.Offset {
	if p.State == nil || p.State.IsRedrive() {
		return p.Keys.Clean
	}
	return min(p.State.Clean, p.Keys.Clean)
}

// knownOffset returns an offset below which a reader with that token has all records of p. It reads nothing, so it may be too low.
func (p *CursorPartition) knownOffset(token *record.Mark) record.Offset {
	switch {
	case p.Name == token.Topic && token.Offset > 0:
		return max(p.Committed(), token.Offset)
	case token.Whole.Position > 0 && p.PositionAfter <= token.Whole.Position:
		return max(p.Committed(), p.Next)
	}
	return p.Committed()
}

// HasUnread reports whether any partition has readable offsets after a token. They may lie in holes, or behind an open record of
// another partition.
func (c *Cursor) HasUnread(token *record.Mark) bool {
	for i := range c.Partitions {
		if p := &c.Partitions[i]; p.knownOffset(token) < p.ReadEnd() {
			return true
		}
	}
	return false
}

// offsetsAfter adds to offsets, by partition, where a reader continues after a token. It does not wait for the bucket, and gets
// further with each call.
func (rs *Records) offsetsAfter(c *Cursor, token *record.Mark, offsets map[int]record.Offset) error {
	var search parallelSearch
	for i := range c.Partitions {
		p := &c.Partitions[i]
		if _, isKnown := offsets[p.Number]; isKnown {
			continue
		}
		offset, err := rs.offsetAfter(p, token)
		if err == nil {
			offsets[p.Number] = offset
		} else if !search.goesOnAfter(err) {
			return err
		}
	}
	return search.pending
}

func (rs *Records) offsetAfter(p *CursorPartition, token *record.Mark) (record.Offset, error) {
	known := p.knownOffset(token)
	position := token.Whole.Position
	// OffsetFrom would jump to a floor beyond the position, over records that the reader has yet to hear of as skipped.
	if p.Name == token.Topic || known >= p.Next || position == 0 || p.Floor > position {
		return known, nil
	}
	topic := p.NoWait()
	offset, err := rs.OffsetFrom(topic, position)
	if err != nil || rs.c.View().Lowest > position {
		return known, err
	}
	// It jumps holes too. One that begins below the horizon and ends at the offset may have had a tombstone after the position (K2).
	if keys := rs.c.KeysOf(p.ID); offset > known && keys.HasPassed(known, p.Clean()) {
		if isHole, err := rs.isHole(topic, min(keys.Horizon, offset)-1, offset); err != nil || isHole {
			return known, err
		}
	}
	return max(known, offset), nil
}

// isHole reports whether t has no record at the offsets [from, end).
func (rs *Records) isHole(t Topic, from, end record.Offset) (bool, error) {
	from, err := rs.ReadableFrom(t, from)
	for err == nil && from < end {
		_, from, err = rs.Probe(t, from)
		if from == 0 {
			return false, err
		}
	}
	return true, err
}

// MarkOf returns the mark that commits a valid topic token, in each partition that lags behind it. It does not wait for the bucket.
// isAhead is false if the mark would move nothing. It returns ErrNotFound if a lagging partition lacks the cursor.
func (rs *Records) MarkOf(c *Cursor, token record.Mark) (mark record.Mark, isAhead bool, _ error) {
	own := c.PartitionOf(&token)
	if own == nil || own.State == nil {
		return mark, false, ErrNotFound
	}
	mark = record.Mark{Consumer: token.Consumer, Epoch: own.State.Epoch, Offset: token.Offset}
	offsets := make(map[int]record.Offset, len(c.Partitions))
	if err := rs.offsetsAfter(c, &token, offsets); err != nil {
		return mark, false, err
	}
	var others []byte
	for i := range c.Partitions {
		p := &c.Partitions[i]
		part := record.Mark{Consumer: record.Consumer{Topic: p.Name, Name: c.Name}, Offset: offsets[p.Number]}
		if p == own {
			part.Offset = token.Offset
		}
		isAhead = isAhead || part.Offset > p.Committed()
		if afterFirst := token.Whole.AfterFirst; afterFirst > 0 && p.Number == int(token.Whole.FirstPartition) {
			part.Offset = max(part.Offset, afterFirst)
			part.Span = uint64(part.Offset - afterFirst + 1)
		}
		switch {
		case p == own:
			mark.Span = min(part.Span, uint64(mark.Offset))
		case part.Offset <= p.Committed() && part.Span == 0:
		case p.State == nil:
			return mark, false, ErrNotFound
		default:
			part.Epoch = p.State.Epoch
			others = mark.AppendOther(others, &part)
		}
	}
	if len(c.Partitions) > 1 {
		mark.Through = token.Whole.Position
		mark.Others = record.Others(others)
	}
	return mark, isAhead, nil
}
