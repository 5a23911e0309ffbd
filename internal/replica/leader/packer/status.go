package packer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// statusTimeout is how long a member may take to report its status.
const statusTimeout = 2 * time.Second

// Status returns this node's status. An evicted pack does not count as missing, unless bad lists it: the caller has
// found those objects missing or corrupt.
func (p *Packer) Status(bad ...manifest.Number) Status {
	v := p.Catalog.View()
	s := Status{Last: v.Last, Purged: p.purged.Load(), Erased: v.Urgent, Space: p.Node.Disk().Space, hasBucket: p.Bucket.Store != nil}
	files := p.packs.Unevicted(v.Runs)
	isBad := make(map[manifest.Number]bool)
	for _, n := range bad {
		files = v.Runs.Files
		isBad[n] = true
	}
	for f := range files {
		if len(s.Missing) == maxListed {
			break
		}
		// This node may not know yet that an object is bad. Counting on it would hide the loss of the last copy.
		if !p.packs.Has(f) && (!p.packs.IsEvicted(f) || isBad[f.Number]) {
			s.Missing = append(s.Missing, f.Number)
		}
	}
	if text := p.lastFailure.Load(); text != nil {
		s.Failure = *text
	}
	return s
}

// Statuses returns the status of each of these nodes that responds.
func (p *Packer) Statuses(ctx context.Context, ids []string) map[string]Status {
	req := &request{op: opStatus}
	for f, isBad := range p.packs.Suspects() {
		if isBad && len(req.bad) < maxListed {
			req.bad = append(req.bad, f.Number)
		}
	}
	return p.askAll(ctx, ids, req)
}

// askAll returns the response of each of these nodes that accepts a request in time.
func (p *Packer) askAll(ctx context.Context, ids []string, req *request) map[string]Status {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	statuses := make(map[string]Status)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			if s, err := p.call(ctx, id, req); err == nil {
				mu.Lock()
				defer mu.Unlock()
				statuses[id] = s
			}
		})
	}
	wg.Wait()
	return statuses
}

// In a busy cluster, some node nearly always lacks the newest files. So CheckVoters waits up to catchUpPause for nodes
// that lack at most nearlyDone files. The wait is short because no swap is committed meanwhile.
const (
	catchUpPause = 3 * time.Second
	nearlyDone   = 8
)

// LackingError refuses a change of the voters that would leave a pack on too few of them (S1).
type LackingError struct{ Nodes []string }

func (e *LackingError) Error() string {
	return fmt.Sprintf("too few voters would have all packs; these nodes lack some or do not respond: %s", strings.Join(e.Nodes, ", "))
}

// CheckVoters returns a *LackingError unless a majority of these voters has each file, and so has the added one, if there is
// one. A file that every member lacks does not count. The caller leads, and keeps the manifest from changing.
func (p *Packer) CheckVoters(ctx context.Context, voters []string, added string) error {
	v := p.Catalog.View()
	if len(v.Runs) == 0 {
		return nil
	}
	if judgeVoters(v.Last, p.Statuses(ctx, voters), nil, voters, added) == nil {
		return nil
	}
	members := slices.Compact(slices.Sorted(slices.Values(slices.Concat(voters, p.Node.Cluster().Members))))
	began := time.Now()
	for {
		statuses := p.Statuses(ctx, members)
		soon := make(map[string]Status) // the statuses once the nodes that are nearly done have finished
		for id, s := range statuses {
			soon[id] = s
			if len(s.Missing) <= nearlyDone {
				soon[id] = Status{Last: v.Last}
			}
		}
		err := judgeVoters(v.Last, statuses, members, voters, added)
		if err == nil {
			return nil
		}
		isWorthWaiting := time.Since(began) < catchUpPause && judgeVoters(v.Last, soon, members, voters, added) == nil
		if !isWorthWaiting {
			return err
		}
		if wait.Sleep(ctx, tickInterval/10) != nil {
			return err
		}
	}
}

func judgeVoters(last manifest.Number, statuses map[string]Status, members, voters []string, added string) error {
	// A status for another manifest, or with a list that was cut, does not prove that the node has any file.
	maps.DeleteFunc(statuses, func(_ string, s Status) bool { return s.Last != last || len(s.Missing) >= maxListed })
	lackers := map[manifest.Number][]string{{}: nil} // the zero number stands for the files that no status lists
	for id, s := range statuses {
		for _, n := range s.Missing {
			lackers[n] = append(lackers[n], id)
		}
	}
	for _, ids := range lackers {
		lacking := slices.DeleteFunc(slices.Clone(voters), func(id string) bool {
			_, isKnown := statuses[id]
			return isKnown && !slices.Contains(ids, id)
		})
		// No node can fetch a file that all lack, so it would block every change of the voters permanently.
		isLost := members != nil && len(ids) == len(members)
		if !isLost && (len(voters)-len(lacking) < election.Quorum(len(voters)) || slices.Contains(lacking, added)) {
			return &LackingError{lacking}
		}
	}
	return nil
}
