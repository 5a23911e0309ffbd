package scan

import (
	"context"

	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Index is a Source that can also read by key. A scan for a key then skips the records of other keys.
type Index interface {
	// ReadKey sets the topic and with_times in req as Stream does, calls Keys.ReadRange, and returns the encoded response.
	ReadKey(ctx context.Context, req *logv1.ReadKeyRangeRequest) ([]byte, error)
}

const maxKeyPage = 1000 // records

// byIndex reads one page of the filter's key. If the call fails, streams read the rest of the range: they need no index,
// and they report whatever else is wrong.
func (s *Scan) byIndex(ctx context.Context, page *Page, each func([]byte) error) error {
	span, q := s.rest, &s.query
	req := &logv1.ReadKeyRangeRequest{
		TopicId: span.TopicID, Key: []byte(q.Filter.Key), Offset: span.First, Until: &span.Next, NewestFirst: q.Newest,
		WithDeleted: true, Strict: true, CleanOffset: span.Clean,
	}
	if q.Filter == (Filter{Key: q.Filter.Key}) {
		req.Limit = uint32(min(page.Records, maxKeyPage))
	}
	found, err := s.index.ReadKey(ctx, req)
	if err != nil {
		maySkip := q.Newest || !s.isAnchored
		isShortened := maySkip && s.dropDeleted(span, err)
		if !isShortened {
			s.index = nil
		}
		return nil
	}
	s.hasKeys = true
	s.isAnchored = true
	if clean, _ := varint(found, keyPageClean); !q.Newest && (span.Clean == nil || clean < *span.Clean) {
		s.rest.Clean = &clean
	}
	var response []byte
	for record := range occurrences(found, keyPageRecords, protowire.BytesType) {
		if err := ctx.Err(); err != nil {
			return err
		}
		response = append(protowire.AppendTag(response[:0], responseRecord, protowire.BytesType), record...)
		page.ScanBytes -= int64(len(response) + recordOverhead)
		if err := s.deliver(page, response, each); err != nil {
			return err
		}
		if next, _ := offsetAfter(response); q.Newest {
			s.rest.Next = next - 1
		} else {
			s.rest.First = next
		}
		if page.isFull() {
			return nil
		}
	}
	if next, _ := varint(found, keyPageNext); q.Newest {
		s.rest.Next = next
	} else {
		s.rest.First = next
	}
	return nil
}
