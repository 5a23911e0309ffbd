package server

import (
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/record"
)

// requests holds the records in flight that came with a request id. Their bytes are bounded, because the
// replica returns OVERLOADED at its own limit.
type requests struct {
	mu             sync.Mutex
	byKey          map[topicKey]*request // the newest request of each key; guarded by mu
	queue          []*request            // all, oldest first; guarded by mu
	cleanerRunning bool                  // forgetSettled runs; guarded by mu
}

// topicKey is a request key within one topic.
type topicKey struct {
	key   record.Key
	topic string
}

// request is what a call with a request id sends to one topic.
type request struct {
	topicKey
	parts       [][]byte     // the stored records of each part
	conflicting bool         // other records with this key were in flight when this request arrived
	pending     PendingBatch // nil until it is submitted
}

// add takes the requests collected so far for a batch, and appends those of a group with a request key. It marks a new
// request as conflicting if different records with its key are in flight. mu is held.
func (r *requests) add(added []*request, group []record.Part) []*request {
	from := len(added)
	for _, p := range group {
		key := topicKey{group[0].Key, p.Topic}
		q := lastWith(added[from:], key)
		if q == nil {
			q = &request{topicKey: key}
			added = append(added, q)
		}
		q.parts = append(q.parts, p.Records)
	}
	for _, q := range added[from:] {
		last := lastWith(added[:from], q.topicKey)
		if last == nil {
			last = r.inFlight(q.topicKey)
		}
		q.conflicting = last != nil && (last.conflicting || !slices.EqualFunc(last.parts, q.parts, hasSameRecords))
	}
	return added
}

// lastWith returns the last request in the slice that has the key, or nil.
func lastWith(list []*request, key topicKey) *request {
	for _, q := range slices.Backward(list) {
		if q.topicKey == key {
			return q
		}
	}
	return nil
}

// inFlight returns the last request with the key if it is still in flight, and otherwise nil. mu is held.
func (r *requests) inFlight(key topicKey) *request {
	if q := r.byKey[key]; q != nil && !q.isDecided() {
		return q
	}
	return nil
}

// remember keeps the requests of a submitted batch until p is done. requests.mu is held.
func (s *Server) remember(added []*request, p PendingBatch) {
	r := &s.requests
	if r.byKey == nil {
		r.byKey = make(map[topicKey]*request)
	}
	for _, q := range added {
		q.pending, r.byKey[q.topicKey] = p, q
	}
	r.queue = append(r.queue, added...)
	if !r.cleanerRunning {
		r.cleanerRunning = true
		s.goroutines.Go(s.forgetSettled)
	}
}

// forgetSettled removes each request when its outcome is known, whether or not its client
// still waits, and ends when there is none. Outcomes come in the order of the requests, or
// nearly so.
func (s *Server) forgetSettled() {
	r := &s.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.queue) > 0 {
		oldest := r.queue[0]
		r.mu.Unlock()
		select {
		case <-oldest.pending.Done():
		case <-s.stopping:
		}
		r.mu.Lock()
		if !oldest.isDecided() {
			return // the server is stopping, so the remaining requests need no cleanup
		}
		if r.byKey[oldest.topicKey] == oldest {
			delete(r.byKey, oldest.topicKey)
		}
		r.queue[0] = nil
		r.queue = r.queue[1:]
	}
	r.cleanerRunning = false
}

// isDecided reports whether the outcome is known. By then the replica knows the key of an appended batch.
func (q *request) isDecided() bool { return wait.IsClosed(q.pending.Done()) }
