package coordinator

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

const (
	uniformAssignor = "uniform"
	rangeAssignor   = "range"
)

// topic is a topic to assign.
type topic struct {
	id          uint64
	partitions  int
	subscribers []int // the sorted indexes of members; at least one
}

// An assignor gives each partition to one of its subscribers. It gets the topics by id, and each member's previous target.
// Given its own result it must change nothing, even if members lose the topics of which they have no partition (G10).
type assignor func(topics []topic, previous []entry.Partitions) []entry.Partitions

var assignors = map[string]assignor{uniformAssignor: assignUniformly, rangeAssignor: assignRanges}

// assignRanges divides each topic on its own. So topics with the same count and subscribers are divided alike, as joins need.
func assignRanges(topics []topic, previous []entry.Partitions) []entry.Partitions {
	targets := make([]entry.Partitions, len(previous))
	for _, t := range topics {
		next := entry.Partition{Topic: t.id}
		for rank, m := range t.subscribers {
			share := t.partitions / len(t.subscribers)
			if rank < t.partitions%len(t.subscribers) {
				share++
			}
			for range share {
				targets[m] = append(targets[m], next)
				next.Index++
			}
		}
	}
	return targets
}

// assignUniformly keeps the previous targets, except where a partition has a subscriber with two fewer than its owner.
func assignUniformly(topics []topic, previous []entry.Partitions) []entry.Partitions {
	b := balancer{topics: map[uint64]topic{}, shares: make([][]entry.Partition, len(previous))}
	for _, t := range topics {
		b.topics[t.id] = t
	}
	isKept := b.keep(previous)
	// The topics with the least choice go first.
	byChoice := slices.SortedStableFunc(slices.Values(topics), func(x, y topic) int { return len(x.subscribers) - len(y.subscribers) })
	for _, t := range byChoice {
		for index := range uint32(t.partitions) {
			if p := (entry.Partition{Topic: t.id, Index: index}); !isKept[p] {
				m := b.leastLoaded(t.id)
				b.shares[m] = append(b.shares[m], p)
			}
		}
	}
	for hasMoved := true; hasMoved; {
		hasMoved = b.level()
	}
	targets := make([]entry.Partitions, len(previous))
	for m, share := range b.shares {
		targets[m] = targets[m].With(share)
	}
	return targets
}

// balancer is the state of assignUniformly.
type balancer struct {
	topics map[uint64]topic
	shares [][]entry.Partition // by member; it gives up the last ones first
}

// keep gives the members those of their previous partitions that they can still have, and returns all such partitions.
func (b *balancer) keep(previous []entry.Partitions) map[entry.Partition]bool {
	isKept := map[entry.Partition]bool{}
	for m, target := range previous {
		for _, p := range target {
			t := b.topics[p.Topic]
			if _, isSubscribed := slices.BinarySearch(t.subscribers, m); isSubscribed && int(p.Index) < t.partitions {
				b.shares[m] = append(b.shares[m], p)
				isKept[p] = true
			}
		}
		// A member then gives up a part of each topic, so that a busy topic does not stay with one member.
		slices.SortStableFunc(b.shares[m], func(p, q entry.Partition) int {
			return cmp.Compare(int(p.Index)*b.topics[q.Topic].partitions, int(q.Index)*b.topics[p.Topic].partitions)
		})
	}
	return isKept
}

func (b *balancer) leastLoaded(topic uint64) int {
	return slices.MinFunc(b.topics[topic].subscribers, func(x, y int) int { return len(b.shares[x]) - len(b.shares[y]) })
}

// level takes partitions from the largest shares first, which moves the fewest.
func (b *balancer) level() (hasMoved bool) {
	bySize := func(x, y []entry.Partition) int { return len(x) - len(y) }
	for size := len(slices.MaxFunc(b.shares, bySize)); size > len(slices.MinFunc(b.shares, bySize))+1; size-- {
		for m := range b.shares {
			if len(b.shares[m]) == size {
				hasMoved = b.moveOneFrom(m) || hasMoved
			}
		}
	}
	return hasMoved
}

func (b *balancer) moveOneFrom(m int) (hasMoved bool) {
	for i, p := range slices.Backward(b.shares[m]) {
		if to := b.leastLoaded(p.Topic); len(b.shares[to])+1 < len(b.shares[m]) {
			b.shares[m] = slices.Delete(b.shares[m], i, i+1)
			b.shares[to] = append(b.shares[to], p)
			return true
		}
	}
	return false
}
