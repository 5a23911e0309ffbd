package dispatch

import (
	"errors"
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// errSharesKeys says that a pick has not begun, because it needs the sharedKeys of its queue.
var errSharesKeys = errors.New("the queue shares its keys with other partitions")

// sharedKeys is what a pick in a by_key queue knows of all partitions. A key's jobs may lie in any of them, but the state machine
// judges each table alone. So only the leader keeps a key from having two leases (Q13).
//
// It is valid while its receiver has the queue's lock in keyLocks. Until then no other pick gives a key to a job.
type sharedKeys struct {
	partitions []*partitionJobs // by number; nil for a partition without the queue
	busy       []*partitionJobs // those in which a job may have a key

	// Only a receiver of all partitions has a window.
	window    windowEnds
	windowErr error // why no fresh job is in the window
}

// partitionJobs is the queue of one partition. Its q.mu guards the state.
type partitionJobs struct {
	number   int
	consumer *machine.Consumer
	q        *queue
	state    *epochState

	firstFresh   record.Offset // by the table
	firstUntaken record.Offset // the same, but after the jobs whose marks are in flight
}

// keepsOrder reports whether later jobs in other partitions wait for the partition's jobs. They would wait for ever if it is paused.
func (part *partitionJobs) keepsOrder() bool { return part.consumer.ByKey && !part.consumer.Paused }

// keyLocks lets one pick at a time run among the partitions of a by_key queue. Such a lock is taken before that of a wholeQueue or a
// queue. Only its holder locks two queues at once, so those cannot deadlock.
//
// Queues share a fixed number of locks. A table would have to know when no partition has the queue any more.
type keyLocks [256]sync.Mutex

var keyLockSeed = maphash.MakeSeed()

func (l *keyLocks) of(bare record.Consumer) *sync.Mutex {
	return &l[maphash.Comparable(keyLockSeed, bare)%uint64(len(l))]
}

// sharesKeys reports whether a job must wait for the jobs of its key in other partitions.
func (r *round) sharesKeys() bool {
	return r.Consumer.ByKey && r.t.topics.Partitions(record.BaseTopic(r.Topic.Name)) > 1
}

// proposeWithKeys is receiver.propose for a queue that shares its keys.
func (rc *receiver) proposeWithKeys() (*pick, []record.Mark, error) {
	bare := rc.name
	bare.Topic = record.BaseTopic(bare.Topic)
	mu := rc.t.keyLocks.of(bare)
	mu.Lock()
	defer mu.Unlock()
	rc.keys = new(sharedKeys)
	defer func() { rc.keys = nil }()
	if rc.whole != nil {
		return rc.whole.propose(rc)
	}

	// The news comes first, so no change after the pick is missed.
	news := rc.t.topics.Consumers.WatchPartitions(bare, math.MaxUint64)
	rc.keys.load(rc.t, bare)
	if expired := rc.reviewAwaited(); expired != nil {
		return nil, expired, nil
	}
	p, expired, err := rc.proposeInPartition()
	if p != nil && p.waitsElsewhere {
		p.freed = news.Next
		p.scheduleRescan(p.now.Add(time.Second)) // no news tells that a lease has expired
	}
	return p, expired, err
}

// reviewAwaited returns the marks that end expired leases in a partition for which the receiver's partition waits. The other
// partition may have no receiver, and then nobody else would end them (D6).
func (rc *receiver) reviewAwaited() (expired []record.Mark) {
	own := rc.keys.partition(partitionOf(rc.name.Topic))
	if own == nil {
		return nil
	}
	isAwaited := make(map[int]bool)
	own.q.mu.Lock()
	for _, w := range own.state.waiters {
		isAwaited[w.behind] = true
	}
	own.q.mu.Unlock()
	for _, part := range rc.keys.busy {
		if expired == nil && isAwaited[part.number] {
			rc.t.peek(part.consumer, func(r *round) {
				if !r.Consumer.Paused {
					expired = r.review()
				}
			})
		}
	}
	return expired
}

// partition returns nil if that partition lacks the queue.
func (s *sharedKeys) partition(number int) *partitionJobs {
	if number >= len(s.partitions) {
		return nil
	}
	return s.partitions[number]
}

// load looks at each partition. It needs only the tables and the marks in flight, so a new leader has nothing to rebuild.
func (s *sharedKeys) load(t *term, bare record.Consumer) {
	all := t.topics.Consumers.InEach(bare)
	if len(all) == 0 {
		return
	}
	s.partitions = make([]*partitionJobs, partitionOf(all[len(all)-1].Topic)+1)
	for _, c := range all {
		part := &partitionJobs{number: partitionOf(c.Topic), consumer: c, q: t.queue(c.Consumer)}
		part.q.mu.Lock()
		if state := part.q.state; state != nil && state.epoch == c.Epoch {
			s.add(part, state)
		}
		part.q.mu.Unlock()
		if part.state == nil {
			// Only a round creates the state. It fails if the queue is deleted by now, which has ended its leases too.
			t.peek(c, func(r *round) { s.add(part, r.epochState) })
		}
	}
}

// add notes a partition, whose queue's mu is held.
func (s *sharedKeys) add(part *partitionJobs, state *epochState) {
	part.state = state
	part.q.isWatched = true
	first, _ := state.table.First(jobs.Fresh, 0)
	untaken, _ := state.table.First(jobs.Fresh, state.nextFresh)
	part.firstFresh = first.Offset
	part.firstUntaken = untaken.Offset
	s.partitions[part.number] = part

	n := state.table.Summary().Counts
	withKeys := n[jobs.Leased] + n[jobs.Ready] + n[jobs.Delayed] + n[jobs.Blocked]
	if withKeys > 0 || len(state.pendingKeys) > 0 {
		s.busy = append(s.busy, part)
	}
	// Nothing tells the leader that a waiting job has been cancelled. The next picks note again what still holds.
	if uint64(max(len(state.waiters), len(state.positions))) > 2*withKeys {
		state.waiters = nil
		state.positions = nil
	}
}

// isCurrent reports whether s shows the round's partition as it is. Otherwise the window may have left that partition out.
func (s *sharedKeys) isCurrent(r *round) bool {
	own := s.partition(partitionOf(r.Topic.Name))
	return own != nil && own.state == r.epochState && own.keepsOrder()
}
