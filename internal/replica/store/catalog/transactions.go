package catalog

import (
	"fmt"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has what the catalog needs for transactions besides manifest.Visibility, which hides their records.

// OpenWait is how long a read waits for an open transaction. Those of running producers end much sooner, but that of a dead one
// can stay open for an hour.
const OpenWait = 5 * time.Second

// OpenError reports that a result depends on how an open transaction ends.
type OpenError struct {
	Topic  string        // the partition, as Topic.Name
	Offset record.Offset // of the open record
}

func (e *OpenError) Error() string {
	return fmt.Sprintf("offset %d of %q belongs to a Kafka transaction that is still open; 'logd transaction list' shows it", e.Offset, e.Topic)
}

// WithOpen returns t for a read that goes on to its next offset, and also gets the open records. That is for the cluster's own
// work, and for a record that an index has shown to be committed. No client may get an open record (T2).
func (t *Topic) WithOpen() Topic {
	all := *t
	all.seesOpen = true
	return all
}

// ReadEnd returns the offset at which the readers of t stop and wait.
func (t *Topic) ReadEnd() record.Offset {
	if t.seesOpen {
		return t.Next
	}
	return t.Topic.ReadEnd()
}

// Visibility returns what a reader may see of t in the files that m names, and in the log that follows them.
func (t *Topic) Visibility(m *manifest.Manifest) manifest.Visibility {
	if !t.seesOpen || !t.HasOpenRecords() {
		return t.Topic.Visibility(m)
	}
	all := t.Topic
	all.Transactions.Open = manifest.OpenRanges{}
	return all.Visibility(m)
}

// StablePosition returns the position up to which a reader of all the given partitions may go: that of their first open
// record, or else the end of the log. They must be of one moment.
//
// A reader that went on in the other partitions would later get a key's older record after its newer one.
func StablePosition(partitions []Topic) record.Position {
	end := partitions[0].Position
	for i := range partitions {
		end = min(end, partitions[i].StablePosition())
	}
	return end
}

// noteOpen follows a change of a partition, and keeps track of where its readers wait; mu is held.
func (c *Catalog) noteOpen(before, t *machine.Topic) {
	if before.StablePosition() < t.StablePosition() {
		if _, hasEarlier := c.waitedAt[t.ID]; !hasEarlier {
			c.waitedAt[t.ID] = before.StablePosition()
		}
	}
	if t.HasOpenRecords() {
		c.withOpenByID[t.ID] = struct{}{}
	} else {
		delete(c.withOpenByID, t.ID)
	}
}

// Wait is a position at which a transaction has made the readers of a partition wait.
type Wait struct {
	Topic        string // the partition, as Topic.Name
	Position     record.Position
	CatchUpUntil int64 // as in machine.PartitionTransactions; 0 while they still wait
}

// TakeWaits returns where readers wait now, and where they have waited since the last call. So its one caller, retention, also
// learns of a transaction that began and ended between two rounds.
func (c *Catalog) TakeWaits() (waits []Wait) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.withOpenByID {
		t := &c.byID[id].staged
		waits = append(waits, Wait{Topic: t.Name, Position: t.StablePosition()})
	}
	for id, position := range c.waitedAt {
		t := &c.byID[id].staged
		waits = append(waits, Wait{Topic: t.Name, Position: position, CatchUpUntil: t.Transactions.CatchUpUntil})
	}
	clear(c.waitedAt)
	return waits
}

// FirstOpenPosition returns the position of the first open record in any topic, or math.MaxUint64.
func (c *Catalog) FirstOpenPosition() record.Position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	first := record.Position(math.MaxUint64)
	for id := range c.withOpenByID {
		first = min(first, c.byID[id].staged.StablePosition())
	}
	return first
}

// Outcomes describes the outcomes of transactions that this node has applied.
func (c *Catalog) Outcomes() machine.Outcomes {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.summary.Outcomes
}

// isOpen reports whether a row that a lookup has found is open.
func (k *topicKeys) isOpen(r *pack.KeyRow) bool {
	return k.Topic.Topic.Visibility(&k.view.Manifest).IsOpen(r.Offset)
}

// includeOpen makes the lookups of k find open rows too, in all its partitions. They still skip aborted ones.
func (k *topicKeys) includeOpen() {
	k.seesOpen = true
	if k.whole != nil {
		for _, p := range k.whole.partitions {
			p.seesOpen = true
		}
	}
}

// refuseOpen returns an *OpenError if a row that a lookup has found is open.
func (k *topicKeys) refuseOpen(r *pack.KeyRow) error {
	if holder := k.holderOf(r); holder.isOpen(r) {
		return &OpenError{holder.Name, r.Offset}
	}
	return nil
}

// rowsFromStable returns a key's open and committed rows from the stable offset on, newest first.
func (k *topicKeys) rowsFromStable(hash record.KeyHash) ([]pack.KeyRow, error) {
	if !k.HasOpenRecords() {
		return nil, nil
	}
	all := *k
	all.seesOpen = true
	return all.findBackward(hash, k.Topic.Topic.ReadEnd(), k.Next, math.MaxInt)
}

// historyEnd returns the offset before which a page of a key's history must end: that of its first open record in a range,
// or else the range's end. A client continues there, and so gets that record if it is committed.
func (k *topicKeys) historyEnd(q *KeyQuery, until record.Offset) (record.Offset, error) {
	end := min(until, k.Next)
	if q.OnlyNewest {
		return end, nil
	}
	rows, err := k.rowsFromStable(record.HashKey(q.Key))
	var cut historyCut
	for i := len(rows) - 1; i >= 0; i-- {
		if r := &rows[i]; q.From <= r.Offset && r.Offset < end {
			cut.note(r.Offset, k.isOpen(r))
		}
	}
	if err != nil || !cut.isMade {
		return end, err
	}
	return cut.offset, cut.check(k.Name, q)
}

// historyCut is the first open record in a key's history.
type historyCut struct {
	offset         record.Offset
	isMade         bool
	hidesCommitted bool
}

// note takes the key's records in ascending order, and reports whether this one precedes the cut.
func (c *historyCut) note(offset record.Offset, isOpen bool) bool {
	switch {
	case c.isMade:
		c.hidesCommitted = c.hidesCommitted || !isOpen
	case isOpen:
		c.offset = offset
		c.isMade = true
	}
	return !c.isMade
}

// check returns an *OpenError if a history that ends at the cut would be wrong. It would then lack an acknowledged record. Or
// the caller wants all that is stored of the key, as an erasure does.
func (c *historyCut) check(topic string, q *KeyQuery) error {
	if c.isMade && c.offset < q.AwaitsBelow && (c.hidesCommitted || q.WithDeleted) {
		return &OpenError{topic, c.offset}
	}
	return nil
}
