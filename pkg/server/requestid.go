package server

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// submitKeyed hands a batch without parts, but with a request id, to the replica.
// A record whose request id belongs to another record is refused with [apierr.RequestIDReused] before it is
// submitted. This is because a proxy assumes that the batches after a refused one are refused too, and
// resends them under other sequences. Only a repeat costs a read of the log.
func (s *Server) submitKeyed(b replica.Batch) (PendingBatch, error) {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	inFlight := s.requests.inFlight(topicKey{b.Key, record.DefaultTopic})
	offset, known := s.replica.OffsetOf(b.Key)
	if inFlight != nil || known {
		s.requests.mu.Unlock() // other calls must not wait while the log is read
		var err error
		switch {
		case known:
			err = s.checkReuse(record.DefaultTopic, offset, maxPosition, b.Records)
		case !hasSameRecords(inFlight.parts[0], b.Records):
			err = apierr.RequestIDReused{UnderWay: true}
		}
		s.requests.mu.Lock()
		if err != nil {
			return nil, err
		}
	}
	added := s.requests.add(nil, []record.Part{{Topic: record.DefaultTopic, Key: b.Key, Records: b.Records}})
	p, err := s.replica.Submit(b)
	if err != nil {
		return nil, err
	}
	s.remember(added, p)
	return &pendingKeyedBatch{p, s, b.Records}, nil
}

// submitKeyedParts hands a batch with parts and request ids to the replica.
//
// If the state machine knows a group's request key, it finishes the input record that the group's done token names,
// without comparing records. So a group with a done token is refused here if its request id belongs to other records.
// A refusal after the commit would leave the input finished without its output. The lock keeps other records with that
// id from being submitted between the check and this batch.
func (s *Server) submitKeyedParts(w *write) (PendingBatch, error) {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	w.batch.CheckedIn = s.replica.View().Term // first, since the checks may wait for the disk
	var added []*request
	for at, group := range record.Groups(w.batch.Parts) {
		if group[0].Key == (record.Key{}) || group[0].Refused {
			continue
		}
		more := s.requests.add(added, group)
		err := s.checkReuseWithDone(group, more[len(added):])
		switch {
		case err == nil:
			added = more
		case errors.As(err, new(apierr.RequestIDReused)) && w.batch.Producer != [16]byte{}:
			w.refuse(at, len(group), err)
		default:
			return nil, err
		}
	}
	p, err := s.replica.Submit(w.batch)
	if err == nil {
		s.remember(added, p)
	}
	return p, err
}

// checkReuseWithDone returns an error if a group has a done token, and its request id belongs to other records in the
// log or in flight. The caller has already compared groupRequests with the requests in flight, and this function checks
// the log. In that order, one of the two checks finds a conflicting request that is appended meanwhile.
func (s *Server) checkReuseWithDone(group []record.Part, groupRequests []*request) error {
	if group[0].Done == nil {
		return nil
	}
	known, err := s.replica.FindDuplicates(group)
	if err != nil {
		return err
	}
	for i, o := range known {
		if o.Verdict != machine.Duplicate {
			continue
		}
		if err := s.checkReuse(group[i].Topic, o.Offset, maxPosition, group[i].Records); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(groupRequests, func(q *request) bool { return q.conflicting }) {
		return apierr.RequestIDReused{UnderWay: true}
	}
	return nil
}

// pendingKeyedBatch is a PendingBatch that came with a request id. A leader that was just elected may not
// know yet that the id belongs to another record, and learns it with the result.
type pendingKeyedBatch struct {
	PendingBatch
	s       *Server
	records []byte
}

func (k *pendingKeyedBatch) Result() (replica.Result, error) {
	r, err := k.PendingBatch.Result()
	if err == nil && r.Duplicate {
		err = k.s.checkReuse(record.DefaultTopic, r.FirstOffset, maxPosition, k.records)
	}
	return r, err
}

// maxPosition is a position after every record.
const maxPosition record.Position = math.MaxUint64

// checkReuse compares records with those stored earlier under the same request id, at the given offset of a topic. It
// returns a refusal if they differ. It ignores stored records at or above stopPosition, because those belong to a
// new topic with the same name. Records that cannot be read, because they were removed or are damaged, count as equal.
func (s *Server) checkReuse(topic string, offset record.Offset, stopPosition record.Position, records []byte) error {
	var r readBuffer
	defer r.free()
	var batches []record.Batch
	t, err := s.topics.Find(topic)
	if err == nil {
		batches, err = s.read(t, offset, 1, &r)
	}
	if err == nil && batches[0].Position < stopPosition && !hasSameRecords(batches[0].Records, records) {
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
			return true // malformed records cannot be compared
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
			return true // malformed records cannot be compared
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
