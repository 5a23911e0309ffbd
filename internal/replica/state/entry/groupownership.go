package entry

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/row"
)

// This file has what only the members of a ConsumerGroup store.

const (
	// partitionBytes is what a partition counts in each list of an Ownership.
	partitionBytes = 24
	// ownershipBytes covers the epochs, and the lengths of the rack and the subscription.
	ownershipBytes = 64
)

// Subscription is what a member wants to read.
type Subscription struct {
	Topics   string // valid names, sorted and separated by spaces
	Pattern  string // RE2, for whole names; "": none
	Assignor string // "": any
}

// SetNames replaces Topics. The names must be valid.
func (s *Subscription) SetNames(names []string) {
	s.Topics = strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), " ")
}

// Names returns the names in Topics.
func (s *Subscription) Names() []string { return strings.Fields(s.Topics) }

func (s *Subscription) fields(c *row.Codec) {
	c.String(1, &s.Topics)
	c.String(2, &s.Pattern)
	c.String(3, &s.Assignor)
}

func (s *Subscription) size() int { return len(s.Topics) + len(s.Pattern) + len(s.Assignor) }

// Partition is a partition in a member's Ownership.
type Partition struct {
	Topic uint64 // the id of partition 0, so that a recreated topic is another one
	Index uint32
	Since uint32 // the epoch in which the member got it; 0 in a target
}

// Compare orders partitions by topic and index. It ignores Since.
func (p Partition) Compare(q Partition) int {
	return cmp.Or(cmp.Compare(p.Topic, q.Topic), cmp.Compare(p.Index, q.Index))
}

func (p *Partition) fields(c *row.Codec) {
	row.Int(c, 1, &p.Topic)
	row.Int(c, 2, &p.Index)
	row.Int(c, 3, &p.Since)
}

// Partitions is an immutable set, sorted by Partition.Compare.
type Partitions []Partition

// Find returns the set's partition with the topic and the index of p.
func (s Partitions) Find(p Partition) (Partition, bool) {
	if i, ok := slices.BinarySearchFunc(s, p, Partition.Compare); ok {
		return s[i], true
	}
	return Partition{}, false
}

// Has reports whether Find finds p.
func (s Partitions) Has(p Partition) bool {
	_, ok := s.Find(p)
	return ok
}

// With returns the union with further partitions, which may be in any order.
func (s Partitions) With(more []Partition) Partitions {
	all := slices.Concat(s, more)
	slices.SortFunc(all, Partition.Compare)
	return all
}

// Without returns the partitions that other lacks.
func (s Partitions) Without(other Partitions) (rest Partitions) {
	for _, p := range s {
		if !other.Has(p) {
			rest = append(rest, p)
		}
	}
	return rest
}

// ByTopic yields each topic's id with its indexes.
func (s Partitions) ByTopic() iter.Seq2[uint64, []int32] {
	return func(yield func(uint64, []int32) bool) {
		var indexes []int32
		for i, p := range s {
			indexes = append(indexes, int32(p.Index))
			if i+1 < len(s) && s[i+1].Topic == p.Topic {
				continue
			}
			if !yield(p.Topic, indexes) {
				return
			}
			indexes = nil
		}
	}
}

// Ownership says which partitions a member has, and which it should have.
type Ownership struct {
	Epoch         uint32
	PreviousEpoch uint32     // the one that the member still has if it has lost a response
	IsAway        bool       // the static member has left for a restart. It holds nothing, and keeps its target
	Assigned      Partitions // it may read them
	Revoking      Partitions // it must give them up, and may still be reading them
	Target        Partitions
}

// Held returns the partitions that no other member can get.
func (o *Ownership) Held() Partitions { return o.Assigned.With(o.Revoking) }

// HasOwnership reports whether o equals other.
func (o *Ownership) HasOwnership(other *Ownership) bool {
	hasSameEpochs := o.Epoch == other.Epoch && o.PreviousEpoch == other.PreviousEpoch && o.IsAway == other.IsAway
	holdsSame := slices.Equal(o.Assigned, other.Assigned) && slices.Equal(o.Revoking, other.Revoking)
	return hasSameEpochs && holdsSame && slices.Equal(o.Target, other.Target)
}

func (o *Ownership) ownershipFields(c *row.Codec) {
	const limit = maxGroupChangeBytes / partitionBytes
	row.Int(c, 12, &o.Epoch)
	row.Int(c, 13, &o.PreviousEpoch)
	c.Bool(14, &o.IsAway)
	row.List(c, 15, &o.Assigned, limit, (*Partition).fields)
	row.List(c, 16, &o.Revoking, limit, (*Partition).fields)
	row.List(c, 17, &o.Target, limit, (*Partition).fields)
}

func (o *Ownership) ownershipSize() int {
	size := partitionBytes * (len(o.Assigned) + len(o.Revoking) + len(o.Target))
	if o.Epoch != 0 {
		size += ownershipBytes
	}
	return size
}
