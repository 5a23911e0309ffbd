package batched

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// slab is the memory of the records that one response lends. Later responses reuse it, so lending allocates nothing.
type slab struct {
	records  []logv1.Record // zero beyond their length
	pointers []*logv1.Record
}

var slabs = sync.Pool{New: func() any { return new(slab) }}

// decode is like decodeResponse, but the records lie in s, and their values and keys point into b. s is empty.
func (s *slab) decode(b []byte, res *logv1.ConsumeResponse) error {
	res.Reset()
	for f := range fieldsOf(b) {
		var err error
		if f.tag == tagRecords {
			err = s.add(f.content)
		} else {
			err = proto.UnmarshalOptions{Merge: true}.Unmarshal(f.whole, res)
		}
		if err != nil {
			return err
		}
	}
	for i := range s.records { // only now, since add may move them
		s.pointers = append(s.pointers, &s.records[i])
	}
	res.Records = s.pointers
	return nil
}

func (s *slab) add(encoded []byte) error {
	last := len(s.records)
	s.records = slices.Grow(s.records, 1)[:last+1]
	if rec := &s.records[last]; !decodeUsual(encoded, rec) {
		return proto.Unmarshal(encoded, rec)
	}
	return nil
}

// release empties s, and gives it back to the pool.
func (s *slab) release() {
	clear(s.records)
	s.records = s.records[:0]
	s.pointers = s.pointers[:0]
	slabs.Put(s)
}
