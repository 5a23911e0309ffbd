package produce

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// AppendKeys handles Keys.Append.
func (s *Service) AppendKeys(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	var parts []record.Part
	parse := func(by call.Caller, in []byte) (w write, err error) {
		w, err = s.groupParser(record.ParseAppendKeys)(by, in)
		parts = w.batch.Parts
		if err == nil {
			err = s.refuseMissingTopics(ctx, &w)
		}
		return w, cmp.Or(err, w.batch.Refusal(0))
	}
	r, err := s.commit(ctx, parse, req.In)
	if err != nil {
		return nil, err
	}
	resp := logv1.AppendKeysResponse{Duplicate: r.Parts[0].IsKnownByID()}
	for i, p := range r.Parts {
		last := p.Offset + record.Offset(parts[i].Count) - 1
		if p.Locations != nil {
			last = p.Locations[len(p.Locations)-1].Offset
		}
		resp.Offsets = append(resp.Offsets, uint64(last))
		resp.TopicIds = append(resp.TopicIds, s.topicIDOf(parts[i].Topic, p))
		resp.Placements = placement.Append(resp.Placements, i, p.Locations)
	}
	out, err := proto.Marshal(&resp)
	return call.Response(out), err
}

// refuseMissingTopics refuses each group that writes to a key of a missing topic. The write would create a topic without keys,
// whose retention deletes the key's only value. The error is about this node, and not about the parts.
func (s *Service) refuseMissingTopics(ctx context.Context, w *write) error {
	lacksTopic := func(p record.Part) bool {
		if !p.IsByKey || p.Refused {
			return false
		}
		_, err := s.Catalog.Find(record.BaseTopic(p.Topic))
		return errors.Is(err, catalog.ErrNotFound)
	}
	if !slices.ContainsFunc(w.batch.Parts, lacksTopic) {
		return nil
	}
	// A follower or a new leader may not know the topic yet.
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	for at, group := range record.Groups(w.batch.Parts) {
		if i := slices.IndexFunc(group, lacksTopic); i >= 0 {
			w.batch.Refuse(at, len(group), apierr.KeysDisabled{Topic: record.BaseTopic(group[i].Topic), IsMissing: true})
		}
	}
	return nil
}

// DeleteKey handles Keys.Delete, whose response is encoded like that of a produce.
func (s *Service) DeleteKey(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	return s.Produce(s.groupParser(record.ParseDeleteKey))(ctx, req)
}

// storeKeyChange checks the key of a stored part with a condition or a deletion, and makes its tombstone.
func storeKeyChange(p *record.Part) error {
	if !p.AsksForKeys() {
		return nil
	}
	key := p.FirstKey()
	if p.Delete {
		rec, _, _ := record.Cut(p.Records)
		p.Records = record.AppendToBatch(nil, record.AppendTombstone(nil, rec))
		p.Delete = false
	}
	return record.CheckKey(key)
}

// topicIDOf returns the id of the topic or partition that has just got a part's last record, or 0 if it is gone.
func (s *Service) topicIDOf(topic string, p replica.PartResult) uint64 {
	at := record.Location{Offset: p.Offset}
	if p.Locations != nil {
		at = p.Locations[len(p.Locations)-1]
	}
	if t, err := s.Catalog.Find(record.RowName(topic, int(at.Partition))); err == nil && at.Offset < t.Next {
		return t.ID
	}
	return 0
}
