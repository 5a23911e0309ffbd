package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file has both ends of an erasure's way to a copy. pkg/mirror/DESIGN.md has the reasons.

// maxDescribedRanges is the number of ranges and keys at which a description takes no further erasure.
const maxDescribedRanges = 20_000

// describeErased adds to the description of t what the mirror needs to know of erasures, and of a record that the copy has refused.
func (s *Service) describeErased(t *catalog.Topic, d *nodev1.MirrorTopic) {
	if e := t.Erasures; e.Last != 0 {
		// Another topic's erasure raises Forgotten, and the catalog then refreshes only that topic.
		s.Replica.ReadState(func(m *machine.Machine) {
			now, _ := m.TopicByID(t.ID)
			e.Forgotten = max(e.Forgotten, now.Erasures.Forgotten)
		})
		d.Erasures = &nodev1.MirrorErasures{Last: e.Last, Forgotten: e.Forgotten, LastAsCopy: e.LastAsCopy}
	}
	if d.Origin != nil {
		d.Origin.Erased = t.FollowedErasure()
	}
	s.oversized.describe(t, d)
}

// describeHistory adds the first erasures that follow the given ones.
func (s *Service) describeHistory(ctx context.Context, followed map[uint64]int64, d *nodev1.Description) error {
	if len(followed) == 0 {
		return nil
	}
	ids := slices.Sorted(maps.Keys(followed))
	for _, id := range ids {
		// A deleted topic has no name for the policy, and its offsets alone reveal nothing.
		if t, err := s.Catalog.FindID(id); err == nil {
			if err := permitMatch(call.CallerOf(ctx), t.Name); err != nil {
				return err
			}
		}
	}
	isRead := s.Replica.ReadState(func(m *machine.Machine) {
		ranges := 0
		for _, id := range ids {
			for e := range m.ErasuresAfter(id, followed[id]) {
				if ranges >= maxDescribedRanges {
					return
				}
				ranges += len(e.Ranges) + len(e.Keys)
				described := &nodev1.MirrorErasure{TopicId: id, Time: e.Time, All: e.IsAll}
				for _, r := range e.Ranges {
					described.Ranges = append(described.Ranges, uint64(r.From), uint64(r.To))
				}
				for _, k := range e.Keys {
					described.Keys = append(described.Keys, &nodev1.MirrorErasedKey{HashHigh: k.Hash[0], HashLow: k.Hash[1], Before: uint64(k.Before)})
				}
				d.Erasures = append(d.Erasures, described)
			}
		}
	})
	if !isRead {
		return catalog.ErrRestoring
	}
	return nil
}

// followErasure repeats an erasure of the source in a copy, as far as the copy has the records.
func (s *Service) followErasure(ctx context.Context, source string, e *nodev1.MirrorErasure) error {
	by, err := call.CallerOf(ctx).Permit(e.GetTopic())
	if err != nil {
		return err
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil { // by an older end of the copy, its last records would stay
		return err
	}
	t, err := s.Catalog.Find(e.GetTopic())
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return err
	}
	links := s.Catalog.Links()
	if !t.IsCopy() || t.Origin.ID != e.GetTopicId() || int(t.Origin.Link) >= len(links) || links[t.Origin.Link].Peer != source {
		return apierr.TopicNotFound{Topic: e.GetTopic(), Why: "it is no copy of the topic with that erasure"}
	}
	erase, err := erasureOf(e, &t)
	if err != nil || erase.Followed <= t.FollowedErasure() {
		return err
	}
	if erase.Keys != nil {
		return s.followKeys(ctx, by, &t, erase)
	}
	return s.eraseInCopy(ctx, by, &t, erase)
}

func (s *Service) eraseInCopy(ctx context.Context, by call.Caller, t *catalog.Topic, erase manifest.Erase) error {
	if len(erase.Ranges) > 0 {
		by.Audit("topic", t.Name, "change", "erase", "ranges", len(erase.Ranges), "all", erase.IsAll)
	}
	if erase.IsAll && !t.Config.AppendOnly { // in a topic with keys, placeholders would keep those
		if err := s.Replica.TrimTopic(ctx, t.Name, t.ID, min(erase.Ranges[0].To, t.ReadEnd())); err != nil {
			return err
		}
	}
	_, err := s.Replica.Erase(ctx, t.Name, erase)
	if errors.Is(err, replica.ErrTooManyErasures) {
		return apierr.Overloaded{RetryAfter: time.Second, Why: err.Error(), Limit: "erasures"}
	}
	return err
}

// erasureOf returns the entry of an erasure for a copy. Records beyond its end will arrive as placeholders.
func erasureOf(e *nodev1.MirrorErasure, t *catalog.Topic) (manifest.Erase, error) {
	erase := manifest.Erase{Topic: t.ID, Followed: e.GetTime()}
	bounds := e.GetRanges()
	isWhole := len(bounds) == 2 && bounds[0] == 0
	if e.GetTime() <= 0 || len(bounds)%2 != 0 || e.GetAll() && !isWhole {
		return erase, apierr.Invalid{Field: "erasures", Why: "each needs a time and pairs of offsets, and all needs one pair that begins with 0"}
	}
	for pair := range slices.Chunk(bounds, 2) {
		if r := (manifest.Range{From: record.Offset(pair[0]), To: min(record.Offset(pair[1]), t.Next)}); r.From < r.To {
			erase.Ranges = append(erase.Ranges, r)
		}
	}
	if len(e.GetKeys()) > manifest.MaxErasedKeys {
		return erase, apierr.Invalid{Field: "erasures", Why: fmt.Sprintf("%d keys exceed the limit of %d; split the erasure", len(e.GetKeys()), manifest.MaxErasedKeys)}
	}
	for _, k := range e.GetKeys() {
		if before := min(record.Offset(k.GetBefore()), t.Next); before > 0 {
			erase.Keys = append(erase.Keys, manifest.ErasedKey{Hash: record.KeyHash{k.GetHashHigh(), k.GetHashLow()}, Before: before})
		}
	}
	erase.IsAll = e.GetAll() && erase.Ranges != nil
	return erase, nil
}
