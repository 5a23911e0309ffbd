package kafka

import (
	"time"

	"github.com/logd-io/logd/internal/proxy/calls/consume"
)

// maxBacklogs is how many partitions with a backlog a connection remembers. A request that names all of those gets
// records at once, so further ones would rarely matter.
const maxBacklogs = 32

// backlogState keeps a consumer from waiting for idle partitions while its other partitions have unread records.
//
// Java leaves a partition out of its requests for as long as it has records of that partition in its buffer. And it sends
// no second request while one is open. Suppose that partition 0 has a backlog, and partition 1 is idle. After each response
// Java asks for partition 1 alone, and partition 0 would then stand still for all of fetch.max.wait.ms.
//
// So such a request does not wait. But a client also leaves out the partitions that it has paused or lost, and must not
// spin. Each further request therefore waits a quarter longer than the last: 0, 1, 2, 3, 4, 5, 6.25 ms and so on. The
// 27th reaches 500 ms, after about two seconds in all. The zero value is ready.
type backlogState struct {
	partitions map[fetchedPartition]struct{} // their last responses have left records behind
	nextWait   time.Duration                 // of a request that leaves out any of them
}

// shortenWait returns how long a request may wait, of the time that its client allows.
func (s *backlogState) shortenWait(f *fetchCall, allowed time.Duration) time.Duration {
	if !s.hasAnyOutside(f) {
		return allowed
	}
	wait := s.nextWait
	if wait > allowed {
		*s = backlogState{} // the client is in no hurry for those partitions
		return allowed
	}
	s.nextWait += max(wait/4, time.Millisecond)
	return wait
}

// hasAnyOutside reports whether a request leaves out a partition with a backlog.
func (s *backlogState) hasAnyOutside(f *fetchCall) bool {
	if len(s.partitions) == 0 {
		return false
	}
	named := 0
	for _, p := range f.node.Partitions {
		if _, ok := s.partitions[f.topics.keyOf(p)]; ok {
			named++
		}
	}
	return named < len(s.partitions)
}

// note updates the partitions of a response. Those that its request has left out stay as they are.
func (s *backlogState) note(f *fetchCall, got *consume.ScatteredPartitions) {
	// Only records make the waits short again, so the client's progress bounds the number of additional requests.
	if got.Summary.GetHasMore() && got.Size > 0 {
		s.nextWait = 0
	}
	for i, result := range got.Summary.GetPartitions() {
		asked := f.node.Partitions[i]
		key := f.topics.keyOf(asked)
		reached := max(uint64(asked.GetOffset()), result.GetAfterRecords())
		switch {
		case result.GetError() != nil || reached >= result.GetNext()-result.GetUndecided():
			delete(s.partitions, key)
		case s.partitions == nil:
			s.partitions = map[fetchedPartition]struct{}{key: {}}
		case len(s.partitions) < maxBacklogs:
			s.partitions[key] = struct{}{}
		}
	}
}
