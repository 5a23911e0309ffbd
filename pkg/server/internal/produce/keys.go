package produce

import (
	"context"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// AppendKeys handles Keys.Append.
func (s *Service) AppendKeys(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	var parts []record.Part
	parse := s.groupParser(func(in []byte, limit int) (_ []record.Part, err error) {
		parts, err = record.ParseAppendKeys(in, limit)
		return parts, err
	})
	r, err := s.commit(ctx, parse, req.In)
	if err != nil {
		return nil, err
	}
	resp := logv1.AppendKeysResponse{Duplicate: r.Parts[0].IsKnownByID()}
	for i, p := range r.Parts {
		resp.Offsets = append(resp.Offsets, uint64(p.Offset)+uint64(parts[i].Count)-1)
		resp.TopicIds = append(resp.TopicIds, s.topicIDAt(parts[i].Topic, p.Offset))
	}
	out, err := proto.Marshal(&resp)
	return call.Response(out), err
}

// DeleteKey handles Keys.Delete, whose response is encoded like that of a produce.
func (s *Service) DeleteKey(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	return s.Produce(s.groupParser(record.ParseDeleteKey))(ctx, req)
}

// storeKeyChange checks the key of a stored part with a condition or a deletion, and makes its tombstone.
func (s *Service) storeKeyChange(p *record.Part) error {
	if !p.AsksForKeys() {
		return nil
	}
	key := p.FirstKey()
	if p.Delete {
		rec, _, _ := record.Cut(p.Records)
		if s.Catalog.Format() < entry.FormatExtended {
			rec = record.WithoutAnyHeader(rec) // an older node could not erase them
		}
		p.Records = record.AppendToBatch(nil, record.AppendTombstone(nil, rec))
		p.Delete = false
	}
	return record.CheckKey(key)
}

// topicIDAt returns the id of a topic that has just got a record at the offset, or 0 if it is gone.
func (s *Service) topicIDAt(topic string, offset record.Offset) uint64 {
	if t, err := s.Catalog.Find(topic); err == nil && offset < t.Next {
		return t.ID
	}
	return 0
}
