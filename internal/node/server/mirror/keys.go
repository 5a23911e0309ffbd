package mirror

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file has what the service does about compaction. pkg/mirror/DESIGN.md has the reasons.

// keysOf returns how far t is compacted, in this cluster or before it was copied.
func (s *Service) keysOf(t *catalog.Topic) entry.SourceKeys {
	k := s.Catalog.KeysOf(t.ID)
	inherited := t.Origin.Through
	if t.Origin.Promoted {
		inherited = min(inherited, t.Origin.Until)
	}
	return entry.SourceKeys{Clean: k.Clean, Horizon: k.Horizon, Through: max(k.Through, inherited)}
}

// checkCompaction fails if the copy cannot continue, for a reason that the mirror's next survey finds. Otherwise it announces
// any further compaction of the unsent records. Call it after the read.
func (r *mirrorStream) checkCompaction(resp *nodev1.ReadResponse, t *catalog.Topic, w *wantedTopic) error {
	now := r.s.keysOf(t)
	switch {
	case max(now.Through, now.Horizon) <= w.next:
	case !w.hasKeys, now.Horizon > max(w.next, w.keys.Clean):
		// The copy takes no holes yet (R7), or would miss tombstones and keep deleted keys (R8).
		return r.s.Catalog.Records.OutOfRange(*t, w.next)
	case now.Through > w.keys.Through, now.Horizon > w.keys.Horizon:
		w.keys.Through = now.Through
		w.keys.Horizon = now.Horizon
		w.announce = nil
		announced := settingsOf(t)
		announced.Compaction = &nodev1.MirrorCompaction{Horizon: uint64(now.Horizon), Through: uint64(now.Through)}
		resp.Topics = append(resp.Topics, announced)
		return permitMatch(r.by, t.Name)
	}
	return nil
}

// checkClean refuses a batch that was read for another copy of its topic. A second mirror may have begun the copy later.
func (s *Service) checkClean(b *nodev1.MirrorBatch, clean uint64) error {
	t, _ := s.Catalog.Find(b.GetTopic()) // the state machine refuses a missing topic
	if max(record.Offset(clean), t.Next) == max(t.Origin.Clean, t.Next) || !t.IsCopy() {
		return nil
	}
	return apierr.Failed{Why: fmt.Sprintf("the copy of topic %q began at clean offset %d, but its records were read for %d: read them again", t.Name, t.Origin.Clean, clean)}
}
