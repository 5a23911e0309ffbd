package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/erasure"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/pkg/apierr"
)

// One call searches a copy for erased keys within these limits, since the mirror copies no records meanwhile.
const (
	searchTime  = time.Second
	searchSteps = 256 // lookups, or reads of 64 MiB in all
)

// keySearch is the search of a copy for the keys of one erasure. Only the leader's memory has it, so the next leader begins again.
type keySearch struct {
	*erasure.HashSearch
	erase  manifest.Erase // without its ranges; it is proposed last
	origin uint64
	found  offsets.Set // not erased yet
	newest int64       // the time of the last erasure whose ranges have been added to found
}

// followKeys follows an erasure with keys. If the search takes longer than one call, it asks the mirror to call again.
//
// The mirror may have joined further erasures to this one by then. Their ranges go at once, but their keys wait for the next
// search. Otherwise a steady flow of erasures would keep any search from ending.
func (s *Service) followKeys(ctx context.Context, by call.Caller, t *catalog.Topic, erase manifest.Erase) error {
	search := s.takeSearch(t, erase)
	if erase.Followed > search.newest {
		for _, r := range erase.Ranges {
			search.found = append(search.found, offsets.Range{First: uint64(r.From), Next: uint64(r.To)})
		}
		search.newest = erase.Followed
	}
	if err := s.advance(ctx, by, t, search); err != nil {
		s.searches.Store(t.ID, search)
		return err
	}
	if search.erase.Followed < erase.Followed {
		return stillSearching(t)
	}
	return nil
}

// takeSearch returns the paused search of a copy, or a new one. No other call gets it meanwhile.
func (s *Service) takeSearch(t *catalog.Topic, erase manifest.Erase) *keySearch {
	stored, _ := s.searches.LoadAndDelete(t.ID)
	if paused, ok := stored.(*keySearch); ok && paused.origin == t.Origin.ID && paused.erase.Followed > t.FollowedErasure() {
		return paused
	}
	erase.Ranges = nil
	return &keySearch{HashSearch: erasure.NewHashSearch(s.Catalog, s.Progress.ConfirmLeader, t, erase.Keys), erase: erase, origin: t.Origin.ID}
}

// advance searches for a while, and erases what it has found. It returns nil once the copy has followed the search's erasure.
func (s *Service) advance(ctx context.Context, by call.Caller, t *catalog.Topic, search *keySearch) error {
	until := time.Now().Add(searchTime)
	for range searchSteps {
		if search.IsDone() || time.Now().After(until) || len(search.found) >= 2*manifest.MaxRanges {
			break
		}
		found, err := search.Step(ctx)
		if err != nil {
			return err
		}
		search.found = append(search.found, found...)
	}
	search.found = offsets.Join(search.found)
	for some := range slices.Chunk(search.found, manifest.MaxRanges) {
		if err := s.eraseInCopy(ctx, by, t, manifest.Erase{Topic: t.ID, Ranges: erasure.RangesOf(some)}); err != nil {
			return err
		}
		search.found = search.found[len(some):]
	}
	if !search.IsDone() {
		return stillSearching(t)
	}
	return s.eraseInCopy(ctx, by, t, search.erase)
}

func stillSearching(t *catalog.Topic) error {
	return apierr.Overloaded{Why: fmt.Sprintf("it is still searching topic %q for the older records of erased keys", t.Name), Limit: "erasures"}
}
