package mirror

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file repeats the source's erasures in the copies (R11). DESIGN.md has the reasons.

// hasOrigin reports whether the source still has the topic that p copies.
func (p *pair) hasOrigin() bool {
	return p.source != nil && p.source.GetId() == p.target.GetOrigin().GetTopicId()
}

// isErasable reports whether the source's offsets name the same records in p's copy.
func (c *comparison) isErasable(p *pair) bool {
	o := p.target.GetOrigin()
	isCopy := o != nil && !o.GetPromoted() && o.GetClusterId() == c.link.GetPeer()
	// The source of a restore has erased before anything is copied.
	return isCopy && c.source != nil && p.state != Foreign && !p.isLost && !c.link.GetRestore()
}

// followed returns the time of the source's last erasure that the copy does not need.
func (c *comparison) followed(p *pair) int64 {
	followed := p.target.GetOrigin().GetErased()
	if back := p.source.GetOrigin(); p.hasOrigin() && back.GetClusterId() == c.target.GetClusterId() && back.GetTopicId() == p.target.GetId() {
		return max(followed, p.source.GetErasures().GetLastAsCopy()) // after a failback, those came from the target
	}
	return followed
}

// lacksErasures reports whether the copy may have records that the source has erased.
func (c *comparison) lacksErasures(p *pair) bool {
	return c.isErasable(p) && p.hasOrigin() && p.source.GetErasures().GetLast() > c.followed(p)
}

// hasMissedErasures reports whether the source has forgotten one of those erasures.
func (c *comparison) hasMissedErasures(p *pair) bool {
	return c.lacksErasures(p) && p.source.GetErasures().GetForgotten() > c.followed(p)
}

// stopForErasures stops a copy that can never learn which of its records are erased.
func (c *comparison) stopForErasures(p *pair) {
	if p.isFlowing() && p.target.GetWritten() && c.hasMissedErasures(p) {
		p.stop(Outdated, "the source has forgotten erasures that the copy has not followed, so it may have erased records: %s", p.adviceForOutdated())
	}
}

// needsNoErasure reports whether the copy will get every erased record as a placeholder. An empty copy may not: a stream
// may have read its first records before their erasure. But no stream has a topic that is older than the link and had no copy.
func (c *comparison) needsNoErasure(p *pair) bool {
	isUnread := p.wasNew && p.source.GetId() < c.link.GetNextTopicId()
	return !p.target.GetWritten() && (isUnread || c.hasMissedErasures(p))
}

// dueErasures returns the time of the last erasure that the copy may follow now.
//
// A flowing copy follows in the order of the source's log: only once it has a snapshot from after the erasure, and so all
// earlier records. Otherwise a record or a job's error that a mirror has read before could arrive after the erasure.
func (s *session) dueErasures(p *pair) int64 {
	switch {
	case !p.hasOrigin():
		return math.MaxInt64
	case !p.isFlowing():
		return p.source.GetErasures().GetLast()
	case s.copied == nil:
		return 0
	}
	then := s.copied.find(p.name)
	if then == nil || then.source.GetId() != p.source.GetId() || p.next < then.source.GetNext() {
		return 0
	}
	return then.source.GetErasures().GetLast()
}

// followErasures is a survey's step for the erasures.
func (s *session) followErasures(ctx context.Context) error {
	c := s.current
	behind := map[uint64]*pair{} // by the id in the source
	for _, p := range c.pairs {
		switch {
		case !c.isErasable(p):
		case c.lacksErasures(p) && c.needsNoErasure(p):
			if err := s.erase(ctx, p, &nodev1.MirrorErasure{TopicId: p.source.GetId(), Time: p.source.GetErasures().GetLast()}); err != nil {
				return err
			}
		case c.hasMissedErasures(p): // with the later ones, it would pass for current
		case s.dueErasures(p) > c.followed(p):
			behind[p.target.GetOrigin().GetTopicId()] = p
		}
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(behind)), maxChangeItems) {
		err := s.followHistory(ctx, ids, behind)
		if info, _ := apierr.From(err); info.Metadata[apierr.KeyLimit] == "erasures" && !s.isCatchUp { // a promotion must wait for it
			c.erasureRefusal = info.Message // the records must go on while the target purges or searches
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// followHistory repeats the due erasures of some topics.
func (s *session) followHistory(ctx context.Context, ids []uint64, pairs map[uint64]*pair) error {
	req := &nodev1.DescribeRequest{Erased: map[uint64]int64{}}
	for _, id := range ids {
		req.Erased[id] = s.current.followed(pairs[id])
	}
	for len(req.Erased) > 0 {
		d, err := s.source.describe(ctx, req)
		if err != nil || len(d.GetErasures()) == 0 {
			return err
		}
		var due []*nodev1.MirrorErasure
		for _, e := range d.GetErasures() {
			id := e.GetTopicId()
			if _, isAsked := req.Erased[id]; !isAsked || e.GetTime() > s.dueErasures(pairs[id]) {
				delete(req.Erased, id)
				continue
			}
			req.Erased[id] = e.GetTime()
			due = joinErasure(due, e)
		}
		for _, e := range due {
			if err := s.erase(ctx, pairs[e.GetTopicId()], e); err != nil {
				return err
			}
		}
	}
	return nil
}

// joinErasure appends an erasure to a list, or to its last one. After a pause, thousands of small ones then take a single entry.
func joinErasure(list []*nodev1.MirrorErasure, e *nodev1.MirrorErasure) []*nodev1.MirrorErasure {
	if len(list) == 0 {
		return append(list, e)
	}
	last := list[len(list)-1]
	isFull := len(last.GetRanges())+len(e.GetRanges()) > 2*manifest.MaxRanges || len(last.GetKeys())+len(e.GetKeys()) > manifest.MaxErasedKeys
	if last.GetTopicId() != e.GetTopicId() || last.GetAll() || e.GetAll() || isFull {
		return append(list, e)
	}
	last.Ranges = append(last.Ranges, e.GetRanges()...)
	last.Keys = append(last.Keys, e.GetKeys()...)
	last.Time = e.GetTime()
	return list
}

// erase makes a copy follow an erasure.
func (s *session) erase(ctx context.Context, p *pair, e *nodev1.MirrorErasure) error {
	// The erasure of all records has made the gap, and leaves the copy nothing that a skip could lose.
	skipsGap := p.state == Gap && e.GetAll() && len(e.GetRanges()) == 2 && e.GetRanges()[1] > p.next
	if skipsGap {
		b := p.binding()
		b.First = record.Offset(e.GetRanges()[1])
		if err := s.skip(ctx, []entry.Binding{b}); err != nil {
			return err
		}
	}
	e.Topic = p.name
	err := s.target.call(ctx, callTimeout, func(ctx context.Context, leader nodev1.MirrorClient) error {
		_, err := leader.Copy(ctx, &nodev1.CopyRequest{Source: s.source.id, Erasures: []*nodev1.MirrorErasure{e}})
		return err
	})
	if err != nil {
		return fmt.Errorf("erase in topic %q: %w", p.name, err)
	}
	p.target.Origin.Erased = e.GetTime()
	if skipsGap {
		s.hasConsumers = false // the last snapshot has left this topic out, so a catch-up is not over
		return errReplan
	}
	return nil
}
