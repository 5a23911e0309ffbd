package server

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

// requests holds the records in flight that came with a request id. Their bytes are bounded, because the
// replica returns OVERLOADED at its own limit.
type requests struct {
	mu      sync.Mutex
	byKey   map[[16]byte]*request // the last one of each key; guarded by mu
	queue   []*request            // all, oldest first; guarded by mu
	watched bool                  // forgetSettled runs; guarded by mu
}

type request struct {
	key     [16]byte
	records []byte
	pending Pending
}

// submitKeyed hands a batch without parts, but with a request id, to the replica.
// A record whose request id belongs to another record is refused with [apierr.RequestIDReused] before it is
// submitted. This is because a proxy assumes that the batches after a refused one are refused too, and
// resends them under other sequences. Only a repeat costs a read of the log.
func (s *Server) submitKeyed(b replica.Batch) (Pending, error) {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	underWay := s.requests.byKey[b.Key]
	offset, known := s.replica.OffsetOf(b.Key)
	if underWay != nil || known {
		s.requests.mu.Unlock() // others do not wait while records are compared
		var err error
		switch {
		case known:
			err = s.reused(record.DefaultTopic, offset, anywhere, b.Records)
		case !underWay.isDecided() && !hasSameRecords(underWay.records, b.Records):
			err = apierr.RequestIDReused{UnderWay: true}
		}
		s.requests.mu.Lock()
		if err != nil {
			return nil, err
		}
	}
	p, err := s.replica.Submit(b)
	if err != nil {
		return nil, err
	}
	s.remember(&request{b.Key, b.Records, p})
	return &keyedPending{p, s, b.Records}, nil
}

// remember adds q to the requests until its outcome is known. requests.mu is held.
func (s *Server) remember(q *request) {
	r := &s.requests
	if r.byKey == nil {
		r.byKey = make(map[[16]byte]*request)
	}
	r.byKey[q.key] = q
	r.queue = append(r.queue, q)
	if !r.watched {
		r.watched = true
		s.helpers.Go(s.forgetSettled)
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
			return // the server stops, and the requests go with it
		}
		if r.byKey[oldest.key] == oldest {
			delete(r.byKey, oldest.key)
		}
		r.queue[0] = nil
		r.queue = r.queue[1:]
	}
	r.watched = false
}

// isDecided reports whether the outcome is known. By then the replica knows the key of an appended batch.
func (q *request) isDecided() bool {
	select {
	case <-q.pending.Done():
		return true
	default:
		return false
	}
}

// keyedPending is a Pending that came with a request id. A leader that was just elected may not
// know yet that the id belongs to another record, and learns it with the result.
type keyedPending struct {
	Pending
	s       *Server
	records []byte
}

func (k *keyedPending) Result() (replica.Result, error) {
	r, err := k.Pending.Result()
	if err == nil && r.Duplicate {
		err = k.s.reused(record.DefaultTopic, r.FirstOffset, anywhere, k.records)
	}
	return r, err
}

// anywhere is a position after every record.
const anywhere record.Position = math.MaxUint64

// reused compares records with the earlier ones of the same request id, at offset in a topic. It returns a
// refusal if they differ. The earlier records lie below end, unless the name has passed to a new topic.
// Records that cannot be read, because they were removed or are damaged, count as the same.
func (s *Server) reused(topic string, offset record.Offset, end record.Position, records []byte) error {
	var r room
	defer r.free()
	var batches []record.Batch
	t, err := s.topics.Find(topic)
	if err == nil {
		batches, err = s.read(t, offset, 1, &r)
	}
	if err == nil && batches[0].Position < end && !hasSameRecords(batches[0].Records, records) {
		return apierr.RequestIDReused{Offset: uint64(offset)}
	}
	return nil
}

// hasSameRecords reports whether two stored batches have the same records in the same order.
func hasSameRecords(a, b []byte) bool {
	for len(a) > 0 && len(b) > 0 {
		x, restA, errA := record.Cut(a)
		y, restB, errB := record.Cut(b)
		if errA != nil || errB != nil {
			return true // there is no way to tell
		}
		if !isSameRecord(x, y) {
			return false
		}
		a, b = restA, restB
	}
	return len(a) == len(b)
}

// isSameRecord reports whether two records have the same value, key
// and headers. The encoding, the order of headers, timestamps and fields that this version
// does not know make no difference: they may change between two tries of one client.
func isSameRecord(a, b []byte) bool {
	var records [2]logv1.Record
	for i, rec := range [][]byte{a, b} {
		if proto.Unmarshal(rec, &records[i]) != nil {
			return true // there is no way to tell
		}
		slices.SortFunc(records[i].Headers, compareHeaders)
	}
	x, y := &records[0], &records[1]
	return bytes.Equal(x.Value, y.Value) && bytes.Equal(x.Key, y.Key) &&
		slices.EqualFunc(x.Headers, y.Headers, func(h, g *logv1.Header) bool { return compareHeaders(h, g) == 0 })
}

func compareHeaders(a, b *logv1.Header) int {
	return cmp.Or(cmp.Compare(a.GetKey(), b.GetKey()), bytes.Compare(a.GetValue(), b.GetValue()))
}
