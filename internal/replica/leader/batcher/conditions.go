package batcher

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The state machine has no index of keys, so the leader writes a lookup into each condition (K1). Submit does the part that may
// read key files. The rest happens when the entry is proposed: it leads its round, so all earlier entries are applied by then.

// lookup is the leader's result for a condition.
type lookup struct {
	catalog.Lookup
	catalog.ErasureCheck
	err error
}

func hasCondition(p record.Part) bool { return p.If != nil && !p.Refused }

// lookUp brings the batch's conditions up to date. A failure is no refusal yet: the group may be a duplicate.
func (p *PendingBatch) lookUp() {
	parts := p.batch.Parts
	isFirst := p.lookups == nil
	if isFirst {
		parts = slices.Clone(parts) // they are the caller's
		p.batch.Parts = parts
		p.lookups = make([]lookup, len(parts))
	}
	for i := range parts {
		part := &parts[i]
		l := &p.lookups[i]
		if !hasCondition(*part) || l.err != nil {
			continue
		}
		if isFirst {
			part.If = new(*part.If)
			l.Hash = record.HashKey(part.FirstKey())
			l.SeesPins = part.If.Expect == record.ExpectAbsent
			if part.If.IsWhole {
				l.WholeKey = string(part.FirstKey())
			}
		}
		l.err = p.batcher.cfg.Topics.Keys.Refresh(&l.Lookup, part.Topic)
		part.If.Found = l.KeyLookup
		if l.err == nil {
			l.err = l.checkErased(p.batcher.cfg.Topics, part.If)
		}
		if l.err != nil {
			part.If.Found = record.KeyLookup{} // an earlier result may have missed an erasure
		}
	}
}

// noOffset is an offset that no record has.
const noOffset = math.MaxInt64

// checkErased tells c whether the key's newest record is erased by now, which the state machine cannot see. The key then counts as
// absent, and a c that expects that record intact expects noOffset.
// The verdict remains the machine's, since the group may be a duplicate.
func (l *lookup) checkErased(topics *catalog.Catalog, c *record.KeyCondition) error {
	inPartition := l.KeyLookup
	inPartition.TopicID = l.HolderID()
	if c.Expect != record.ExpectOffset {
		err := topics.Keys.CheckErased(&l.ErasureCheck, inPartition)
		if l.IsErased { // readers find no key, so a writer must be able to create it
			c.Found = record.KeyLookup{TopicID: l.TopicID, Next: l.Next}
		}
		if c.Expect == record.ExpectAbsent {
			return nil // the conflict is a safe result
		}
		return err
	}
	if !c.Holds(l.KeyLookup) {
		_ = topics.Keys.CheckErased(&l.ErasureCheck, inPartition) // it only adds to the description of the conflict
		return nil
	}
	if !c.NotErased {
		return nil
	}
	err := topics.Keys.CheckErased(&l.ErasureCheck, inPartition)
	if l.IsErased {
		c.Offset = noOffset
	}
	return err
}

// LookupError refuses a group because the leader could not check its condition. Nothing was appended. A retry may succeed,
// unless the cause is a *catalog.DoubtfulKeyError.
type LookupError struct {
	Topic string
	Cause error // nil: an entry came between the lookup and the group, as after an election
}

func (e *LookupError) Error() string {
	return fmt.Sprintf("topic %q: %v", e.Topic, cmp.Or(e.Cause, errors.New(machine.LookupOutdated.String())))
}

// conditionError returns the error of a KeyConflict or a LookupOutdated.
func (p *PendingBatch) conditionError(o machine.PartOutcome) error {
	part := &p.batch.Parts[o.Cause]
	l := &p.lookups[o.Cause]
	if o.Verdict == machine.LookupOutdated {
		return &LookupError{part.Topic, l.err}
	}
	e := apierr.KeyConflict{Topic: part.Topic, TopicID: l.TopicID, Key: string(part.FirstKey()), Exists: o.Offset > 0, Offset: uint64(max(o.Offset, 1) - 1)}
	if o.Holder != nil {
		e.TopicID = o.Holder.ID
		e.HasPartition = true
		e.Partition = o.Holder.Number
	}
	// The same entry may have written the key, so the newest record need not be the one of the lookup.
	e.IsErased = l.IsErased && l.Offset+1 == o.Offset && l.HolderID() == e.TopicID
	return e
}
